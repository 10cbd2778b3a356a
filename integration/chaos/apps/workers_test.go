package apps

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// phase is a period in which a group has some members, and some instances print records.
type phase struct {
	seconds  int
	members  int
	printing []int
	fault    bool
}

// workersVerdict plays the phases before and after the first fault, and returns the check `behind`.
func workersVerdict(t *testing.T, spec plan.App, before, after []phase) audit.Check {
	r, a := newRun(t, spec)
	for range spec.Instances {
		a.instances = append(a.instances, &Instance{wanted: true})
	}
	records := 0
	play := func(phases []phase) {
		for _, p := range phases {
			for range p.seconds {
				time.Sleep(time.Second)
				r.observer.record("app", r.feeds[0], map[partition]int64{{"t", 1}: 0}, nil, p.members)
				for _, n := range p.printing {
					records++
					r.feeds[0].store(fmt.Sprint(records))
					name := fmt.Sprint("app/", n)
					a.ledger.add(origin{stream: plan.Stdout, source: name, instance: name}, fmt.Sprint("did #", records))
				}
			}
		}
	}
	play(before)
	r.readyAt = time.Now()
	r.CountWorkers()
	faultIsActive := func() bool {
		left := time.Since(r.readyAt)
		for _, p := range after {
			left -= time.Duration(p.seconds) * time.Second
			if left < 0 {
				return p.fault
			}
		}
		return false
	}
	checked := make(chan struct{})
	go func() {
		defer close(checked)
		r.requireWorkers(t.Context(), a, endOfRun, faultIsActive)
	}()
	play(after)
	<-checked
	return *r.evaluate(a).check("behind")
}

func TestAsManyInstancesMustWorkAsBeforeTheFaults(t *testing.T) {
	group := func(seconds, members int) phase { return phase{seconds: seconds, members: members, printing: []int{1}} }
	prints := func(seconds int, instances ...int) phase { return phase{seconds: seconds, printing: instances} }
	frozen := phase{seconds: 60, members: 1, fault: true}
	one, two, three := plan.App{Instances: 1}, plan.App{Instances: 2}, plan.App{Instances: 3}
	producers := plan.App{Instances: 2, Produces: "t"}
	for name, c := range map[string]struct {
		app           plan.App
		before, after []phase
		want          audit.Verdict
	}{
		"one of two members leaves":        {two, []phase{group(5, 2)}, []phase{group(40, 1)}, audit.Failed},
		"a member without partitions dies": {three, []phase{group(5, 3)}, []phase{group(40, 2)}, audit.Failed},
		"all threads of an instance die":   {two, []phase{group(5, 6)}, []phase{group(40, 3)}, audit.Failed},
		"one dies beside a standby":        {three, []phase{group(5, 2)}, []phase{group(40, 1)}, audit.Failed},
		"one of two producers hangs":       {producers, []phase{prints(5, 1, 2)}, []phase{prints(40, 2)}, audit.Failed},
		"a consumer without a group hangs": {two, []phase{prints(5, 1, 2)}, []phase{prints(40, 2)}, audit.Failed},

		"one of three threads ends": {one, []phase{group(5, 3)}, []phase{group(40, 2)}, audit.Inconclusive},
		"fewer threads are allowed": {plan.App{Instances: 1, Allow: []string{"behind"}},
			[]phase{group(5, 3)}, []phase{group(40, 2)}, audit.Noted},

		"a member rejoins slowly":        {two, []phase{group(5, 2)}, []phase{group(25, 1), group(2, 2)}, audit.Passed},
		"more instances than partitions": {three, []phase{group(5, 3)}, []phase{group(40, 3)}, audit.Passed},
		"a standby stays outside":        {two, []phase{group(5, 1)}, []phase{group(40, 1)}, audit.Passed},
		"a member only helped to start": {three, []phase{group(2, 3), group(5, 2)},
			[]phase{group(40, 2)}, audit.Passed},
		"another fault is active": {two, []phase{group(5, 2)}, []phase{frozen, group(40, 1)}, audit.Passed},
		"another fault begins": {two, []phase{group(5, 2)},
			[]phase{group(2, 1), frozen, group(2, 2)}, audit.Passed},
		"both producers resume": {producers, []phase{prints(5, 1, 2)},
			[]phase{prints(20, 2), prints(1, 1)}, audit.Passed},
		"a standby producer takes over": {producers, []phase{prints(5, 1)}, []phase{prints(40, 2)}, audit.Passed},
		"a standby sends once": {producers, []phase{prints(1, 1, 2), prints(5, 1)},
			[]phase{prints(40, 1)}, audit.Passed},
		"a producer hands its work over": {producers, []phase{prints(5, 1), prints(5, 2)},
			[]phase{prints(40, 2)}, audit.Passed},
		"the user stops an external copy": {plan.App{External: true}, []phase{group(5, 2)},
			[]phase{group(40, 1)}, audit.Passed},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.app.Timeout = plan.Duration(30 * time.Second)
			got := workersVerdict(t, c.app, c.before, c.after)
			if got.Verdict != c.want {
				t.Errorf("%s: %+v, want %s", name, got, c.want)
			}
			const silent = "app/1 has printed no record since"
			if got.Verdict == audit.Failed && !strings.Contains(got.Findings[0].What, silent) {
				t.Errorf("%s: the finding names no instance: %s", name, got.Findings[0].What)
			}
		})
	}
}

func TestInstancesNeedNotPrintAfterAnInputFileHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, a := newRun(t, plan.App{})
		a.feed.Input = "orders.jsonl"
		for range 3 {
			time.Sleep(time.Second)
			a.ledger.add(origin{stream: plan.Stdout, instance: "app/1"}, "#1")
			a.ledger.add(origin{stream: plan.Stdout, instance: "app/2"}, "#2")
		}
		if w := r.workforceOf(a); w.workers != 0 || a.ledger.steadyInstances() != 2 {
			t.Errorf("%+v", w)
		}
	})
}
