package partition

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A gap that one replica commits also binds those that had already downloaded its records.
func TestAllReplicasSkipACommittedGap(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.fill(6, time.Now())
		a.upload(a.cutAt(a.barrier()), 6)
		a.failFrom.Store(5)
		topic := a.restoreAs("copy", tier.RestoreBase{EpochBefore: -1}, 6)
		time.Sleep(time.Second)
		a.command(&statepb.Command{Body: &statepb.Command_AllowRestoreGaps{AllowRestoreGaps: &statepb.AllowRestoreGaps{TopicIds: [][]byte{topic[:]}}}})
		a.skipped.Store(2)
		a.command(&statepb.Command{Body: &statepb.Command_RecordRestoreGap{RecordRestoreGap: &statepb.RecordRestoreGap{TopicId: topic[:], From: 2, To: 3}}})
		a.failFrom.Store(0)
		a.leader("copy", 0)
		for n, b := range a.brokers {
			a.elect("copy", 0, n)
			a.leader("copy", 0)
			if got, err := b.read("copy", 0, 0); err != nil || !slices.Equal(slices.Sorted(maps.Keys(got)), []id.Offset{0, 1, 3, 4, 5}) {
				t.Errorf("broker %d has %v, %v", n, got, err)
			}
		}
	})
}
