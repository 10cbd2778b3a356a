package apps

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
)

// When one instance hangs, the others take over its work, so the application as a whole still progresses.
// The run therefore counts workers: the members of its group, or else the instances that print records. As
// many must work after the faults as before them. It does not matter which ones, so a standby may stay idle
// or replace the active instance.

// steadyTime is how long an instance must have printed records to count as a worker. A standby may print
// one when it starts.
const steadyTime = time.Second

// workforce is what an application had just before the first fault.
type workforce struct {
	workers   int
	instances int  // that were running
	inGroup   bool // the workers are the members of a group
}

// CountWorkers must precede each fault. Only the first call counts, because after a fault a group may
// still list a dead member beside its successor.
func (r *Run) CountWorkers() {
	r.counted.Do(func() {
		for _, a := range r.apps {
			a.workforce = r.workforceOf(a)
		}
	})
}

func (r *Run) workforceOf(a *app) (w workforce) {
	if a.ledger == nil || a.External || !r.isObservable(a) {
		return w
	}
	for _, in := range a.instances {
		if in.isWanted() {
			w.instances++
		}
	}
	g := r.groupOf(a)
	sharesGroup := slices.ContainsFunc(r.apps, func(b *app) bool { return b != a && r.groupOf(b).name == g.name })
	hasEndlessWork := a.target != nil || a.feed.Input == ""
	switch {
	case g.size > 0 && !sharesGroup:
		w.workers = g.size
		w.inGroup = true
	case hasEndlessWork:
		w.workers = a.ledger.steadyInstances()
	}
	return w
}

// lastWorked returns times in descending order. At or after the nth of them, n workers were seen.
func (r *Run) lastWorked(a *app) []time.Time {
	if a.workforce.inGroup {
		return r.groupOf(a).hadMembers
	}
	var times []time.Time
	for _, span := range a.ledger.activity() {
		times = append(times, span.last)
	}
	slices.SortFunc(times, func(a, b time.Time) int { return b.Compare(a) })
	return times
}

// requireWorkers waits until an application has its workers again, and otherwise records the shortfall.
// Time during which a fault is active does not count.
func (r *Run) requireWorkers(ctx context.Context, a *app, until string, faultIsActive func() bool) {
	want := a.workforce.workers
	if want < 2 || a.lacksWorkers() != nil || faultIsActive() { // the progress of the whole covers a single worker
		return
	}
	begun := time.Now()
	quietSince := begun
	working := 0
	r.await(ctx, a, func(account) bool {
		if faultIsActive() {
			quietSince = time.Now()
		}
		working = countAfter(r.lastWorked(a), begun)
		return working >= want || time.Since(quietSince) > a.timeout()
	})
	if working >= want || ctx.Err() != nil {
		return
	}
	times := r.lastWorked(a)
	s := &shortfall{workforce: a.workforce, missing: want - working}
	what := fmt.Sprintf("%d instances of %s printed records", want, a.Name)
	if s.inGroup {
		what = fmt.Sprintf("the group %s had %d members", r.groupOf(a).name, want)
	}
	s.Finding = finding(times[min(want, len(times))-1], "%s before the faults, but only %d for %v, until %s%s. "+
		"Raise `timeout` if it needs longer to resume", what, working, a.timeout(), until, a.ledger.longestSilent())
	r.Say("%s", s.What)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.shortfall = s
}

func noFault() bool { return false }

func countAfter(times []time.Time, start time.Time) (n int) {
	for _, at := range times {
		if at.After(start) {
			n++
		}
	}
	return n
}

// shortfall describes workers that did not return.
type shortfall struct {
	audit.Finding
	workforce
	missing int
}

// idleInstances returns how many instances the missing workers amount to. It is 0 if an instance has only
// fewer consumers than before, which may be intended.
func (s *shortfall) idleInstances() int {
	if !s.inGroup {
		return s.missing
	}
	return s.missing * min(s.instances, s.workers) / s.workers
}

func (a *app) lacksWorkers() *shortfall {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.shortfall
}
