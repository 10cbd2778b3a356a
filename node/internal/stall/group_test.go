package stall

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestCommitWaitOmitsIdleTime(t *testing.T) {
	for name, tc := range map[string]struct {
		writeEvery, commitEvery time.Duration
		markers                 int64 // at the end of the log, and never committed
		want                    time.Duration
	}{
		"commits every minute":  {SampleInterval, time.Minute, 0, time.Minute - SampleInterval},
		"commits often":         {SampleInterval, SampleInterval, 0, 0},
		"is written rarely":     {time.Minute, SampleInterval, 0, 0},
		"has rare transactions": {time.Minute, SampleInterval, 1, 0},
	} {
		s, apply := twoGroups(t)
		var d Detector
		for now := SampleInterval; now <= 3*time.Minute; now += SampleInterval {
			written := func(at time.Duration) int64 { return 10 * int64(1+at/tc.writeEvery) }
			apply(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g", Generation: -1, By: "g@h",
				Items: []*pb.OffsetItem{{Topic: "t", Offset: written(now.Truncate(tc.commitEvery)) - tc.markers}}}}})
			log := Log{LastStable: id.Offset(written(now)), HighWatermark: id.Offset(written(now))}
			d.Check(Sample{Now: now, View: s.View(), Log: func(id.TopicPartition) (Log, bool) { return log, true }, MovesElsewhere: noMoves})
		}
		side := SidesOf(s.View(), "g", time.Now())[0]
		if got := d.CommitWait(&side, id.TopicPartition{Topic: "t"}); got != tc.want {
			t.Errorf("%s: %v, want %v", name, got, tc.want)
		}
	}
}
