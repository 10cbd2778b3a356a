package partition

import (
	"context"
	"iter"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A recovered tier row may name objects that were deleted since, and the limits may have been raised.
func TestEvictionAndRemoteRetentionWaitAfterARecovery(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		a.tierWith()
		a.fill(1, time.Now().Add(-time.Hour))
		a.fill(5, time.Now())
		a.offload(4)
		a.restoreMetadata(a.backup())
		for _, b := range a.brokers {
			b.start()
		}
		a.leader("t", 0)
		a.setBackup(statepb.BackupMode_BACKUP_ACTIVE, a.barrier())
		a.tierWith("local.retention.ms", "1", "retention.ms", "600000")
		a.wantStarts(0, 0)
		a.resumeRetention()
		a.wantStarts(1, 4)
	})
}

// observedStore calls listing before it lists segments.
type observedStore struct {
	tier.Remote
	listing func()
}

func (s observedStore) Segments(ctx context.Context, l tier.RemoteLog) iter.Seq2[tier.RemoteSegment, error] {
	s.listing()
	return s.Remote.Segments(ctx, l)
}

func TestRetentionRaisedDuringALookupDeletesNothing(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		var slow atomic.Bool
		respond := make(chan struct{})
		a.remote = observedStore{a, func() {
			if slow.Load() {
				<-respond
			}
		}}
		for _, b := range a.brokers {
			b.stop()
			b.keepsISR = true
			b.start()
		}
		a.tierWith()
		a.fill(1, time.Now().Add(-time.Hour))
		a.fill(5, time.Now())
		a.offload(4)
		a.wantStarts(0, 0)
		slow.Store(true)
		a.tierWith("retention.ms", "600000")
		time.Sleep(4 * time.Second)
		a.tierWith("retention.ms", "86400000")
		close(respond)
		a.wantStarts(0, 0)
		a.tierWith("retention.ms", "600000")
		a.wantStarts(1, 1)
	})
}
