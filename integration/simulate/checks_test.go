package main

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The partition has the ISR [1 2].
func TestAnElectionExcusesAnUnreportedOutageOnlyUntilASilentReplicaIsFenced(t *testing.T) {
	for name, c := range map[string]struct {
		fault           *fault
		leader          id.BrokerID
		outage, elected time.Duration // ago
		excused         bool
	}{
		"its leader is frozen":       {ongoingFault("freeze", 1, 0), 1, time.Minute, time.Second, true},
		"the election is long past":  {ongoingFault("freeze", 1, 0), 1, time.Minute, 40 * time.Second, false},
		"the outage needs no excuse": {ongoingFault("freeze", 1, 0), 1, 2 * time.Second, time.Second, false},
		"its leader is fenced":       {ongoingFault("freeze", 1, 0), id.NoBroker, time.Minute, time.Second, false},
		"another node is frozen":     {ongoingFault("freeze", 3, 0), 1, time.Minute, time.Second, false},
		"its leader's disk hangs":    {ongoingFault("hung", 1, 0), 1, time.Minute, time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := checkedRun(t, c.fault)
			r.monitor.elections = []election{{at: time.Now().Add(-c.elected)}}
			r.reportableSinceLocked(&probe{}, &state.Partition{Leader: c.leader, ISR: []id.BrokerID{1, 2}}, time.Now().Add(-c.outage))
			excused := r.excused[restartedTimeout].Load() > 0
			if excused != c.excused {
				t.Errorf("%s: excused %v", name, excused)
			}
		})
	}
}

// The run has no cluster, so any attempt to overwrite a block panics.
func TestOnlyAReportedBlockOfAnIndispensableReplicaIsOverwritten(t *testing.T) {
	for s, report := range map[shape]string{
		shapeOf(2, 2): "the node is not in sync",
		shapeOf(3, 2): "run: dd if=/dev/zero of=/segment bs=4096 seek=0 count=1 conv=notrunc,fsync",
	} {
		r := checkedRun(t)
		r.Config.Shapes = []shape{s}
		r.overwriteReportedBlock(report)
		if r.excused[neededReplica].Load() > 0 {
			t.Errorf("%v: a block was overwritten", s)
		}
	}
}
