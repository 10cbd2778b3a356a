package apps

import (
	"reflect"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestClusterIsAlwaysCheckedWithOwnRecords(t *testing.T) {
	program := []plan.App{{Name: "app"}}
	compacted := plan.Topic{Name: "state", Replicas: 3, Settings: map[string]string{"cleanup.policy": "compact"}}
	written := plan.Topic{Name: "events", Input: plan.None, Partitions: 50, Replicas: 2,
		Settings: map[string]string{"retention.ms": "1", "min.insync.replicas": "1"}}
	ordinary := []plan.Topic{{Name: "barnabas-chaos-1", Partitions: 5, Replicas: 3}}
	for name, c := range map[string]struct {
		plan plan.Plan
		want []plan.Topic
	}{
		"no application":    {plan.Plan{}, nil},
		"a consumer":        {plan.Plan{Apps: program, Topics: []plan.Topic{{Name: "orders"}}}, nil},
		"no topic":          {plan.Plan{Apps: program}, ordinary},
		"a compacted topic": {plan.Plan{Apps: program, Topics: []plan.Topic{compacted}}, ordinary},
		"a producer": {plan.Plan{Apps: program, Topics: []plan.Topic{written}},
			[]plan.Topic{{Name: "barnabas-chaos-1", Partitions: 5, Replicas: 2, Settings: map[string]string{"min.insync.replicas": "1"}}}},
	} {
		c.plan.Config.Nodes = 5
		if got := controlTopics(c.plan); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestProgramIsNotBlamedBesideALossOfTheCluster(t *testing.T) {
	for _, c := range []struct {
		ofCluster []check.Fault
		unsent    bool
		want      audit.Verdict
	}{
		{nil, true, audit.Failed},
		{[]check.Fault{{Rule: "lost"}}, true, audit.Inconclusive},
		{[]check.Fault{{Rule: "lost"}}, false, audit.Passed},
	} {
		synctest.Test(t, func(t *testing.T) {
			result := Result{Lost: c.ofCluster}
			result.add(script{Produces: "t", usual: "sent #", inFault: "sent #", unsent: c.unsent}.play(t))
			if got := result.Checks[0]; got.ID != "app/lost" || got.Verdict != c.want {
				t.Errorf("%+v: %+v", c, got)
			}
		})
	}
}

func TestOnlyRecordsInFlightAtAnInterruptionAreCertainlyLost(t *testing.T) {
	for name, c := range map[string]struct {
		sent, from, until int
		inFlight          bool
	}{
		"in flight":                  {8, 9, 15, true},
		"its predecessor seen late":  {8, 10, 15, true},
		"passed before":              {7, 8, 9, false},
		"sent at the same time":      {10, 10, 15, false},
		"reached later in a backlog": {8, 14, 15, false},
	} {
		v := review{skipped: []topicRecord{{sent: second(c.sent)}},
			window: func(topicRecord) (time.Time, time.Time) { return second(c.from), second(c.until) }}
		if got := len(v.notInFlight([]time.Time{second(10)})) == 0; got != c.inFlight {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestThawAndFinalStopAreNoInterruptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := &Instance{app: &app{}}
		frozen := time.Now()
		in.Signal(syscall.SIGSTOP)
		time.Sleep(time.Second)
		in.Signal(syscall.SIGCONT)
		time.Sleep(time.Second)
		in.app.stoppedAt = time.Now()
		in.Signal(syscall.SIGTERM)
		if got := in.app.interruptions(); len(got) != 1 || !got[0].Equal(frozen) {
			t.Error(got)
		}
	})
}
