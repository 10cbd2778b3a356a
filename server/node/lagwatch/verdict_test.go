package stall

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Allocations stand for the work.
func TestCaughtUpGroupsAreCheapUntilRecordsArrive(t *testing.T) {
	const groups = 50
	b := newBacklog(t)
	for i := range groups {
		b.putGroup(fmt.Sprint("app-", i), consumerMember("a", 0, 1, 2, 3))
	}
	var d Detector
	var log Log
	check := func() {
		b.now += SampleInterval
		d.Check(Sample{Now: b.now, View: b.state.View(), MovesElsewhere: noMoves,
			Log: func(tp id.TopicPartition) (Log, bool) { return log, tp.Topic == "backlog" }})
	}
	const samples = int(stalledAfter / SampleInterval)
	caughtUp := testing.AllocsPerRun(2*samples, check)
	log = Log{LastStable: 1, HighWatermark: 1}
	lagging := testing.AllocsPerRun(samples-1, check) // it makes one more call to warm up
	if caughtUp > 0.75*lagging {
		t.Errorf("a sample makes %v allocations without lag, and %v with it", caughtUp, lagging)
	}
	if n := len(d.Found()); n > 0 {
		t.Errorf("%d stalls before the limit", n)
	}
	check()
	if n := len(d.Found()); n != 4*groups {
		t.Errorf("%d stalls at the limit, want %d", n, 4*groups)
	}
}
