package partition

import (
	"context"
	"fmt"
	"iter"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// restartWith restarts the brokers with another object store, which may be nil.
func (a *archived) restartWith(remote tier.Remote) {
	a.remote = remote
	for _, b := range a.brokers {
		b.stop()
		b.keepsISR = true
		b.start()
	}
	a.leader("t", 0)
}

// Such a broker could not read the evicted records.
func TestBrokerWithoutAStoreEvictsNothing(t *testing.T) {
	withArchive(t, func(_ *testing.T, a *archived) {
		a.tierWith()
		a.fill(6, time.Now())
		a.offload(4)
		a.restartWith(nil)
		a.tierWith("local.retention.ms", "1")
		a.wantStarts(0, 0)
	})
}

func TestDeletionThatOnlyTheRowHasIsCompleted(t *testing.T) {
	withArchive(t, func(_ *testing.T, a *archived) {
		a.tierWith()
		a.fill(6, time.Now())
		a.offload(4)
		start := &statepb.TierStart{TopicId: a.topic[:], LeaderEpoch: int32(a.partitionState("t", 0).LeaderEpoch), Start: 3}
		a.command(&statepb.Command{Body: &statepb.Command_AdvanceTierStarts{AdvanceTierStarts: &statepb.AdvanceTierStarts{Partitions: []*statepb.TierStart{start}}}})
		a.wantStarts(3, 3)
	})
}

// brokenStore fails each listing after the first few.
type brokenStore struct {
	tier.Remote
	listings atomic.Int64 // that are left
}

func (s *brokenStore) Segments(ctx context.Context, l tier.RemoteLog) iter.Seq2[tier.RemoteSegment, error] {
	if s.listings.Add(-1) >= 0 {
		return s.Remote.Segments(ctx, l)
	}
	return func(yield func(tier.RemoteSegment, error) bool) {
		yield(tier.RemoteSegment{End: l.End, Bytes: 1 << 30}, errStoreDown)
	}
}

func TestFailedListingOfTheStoreDeletesNothing(t *testing.T) {
	for listings := range int64(2) {
		withArchive(t, func(t *testing.T, a *archived) {
			store := &brokenStore{Remote: a}
			a.restartWith(store)
			a.tierWith()
			a.fill(6, time.Now())
			a.offload(4)
			a.wantStarts(0, 0)
			store.listings.Store(listings)
			a.tierWith("retention.bytes", fmt.Sprint(5*len(batchAt(t, time.Now(), 400))))
			time.Sleep(4 * time.Second)
			if row, _ := a.view().Tier(a.topic, 0); row.Start != 0 {
				t.Errorf("after %d listings the row is %+v", listings, row)
			}
		})
	}
}

// In an outage the remote records count as one segment, which goes once the local ones alone reach the limit.
func TestSizeLimitAppliesToTheWholeRowWhileTheStoreHangs(t *testing.T) {
	withArchive(t, func(t *testing.T, a *archived) {
		size := len(batchAt(t, time.Now(), 400))
		a.tierWith("local.retention.bytes", "1")
		a.fill(6, time.Now())
		a.offload(4)
		a.wantStarts(0, 4)
		a.hangs.Store(true)
		a.tierWith("retention.bytes", fmt.Sprint(2*size+1))
		a.wantStarts(0, 4)
		a.tierWith("retention.bytes", fmt.Sprint(2*size))
		a.wantStarts(4, 4)
	})
}

func TestRowWithoutATimestampDoesNotExpireByItself(t *testing.T) {
	withArchive(t, func(_ *testing.T, a *archived) {
		a.tierWith("local.retention.bytes", "1")
		a.fill(6, time.Now())
		a.offload(4)
		a.wantStarts(0, 4)
		a.hangs.Store(true)
		a.changeRow(func(row *statepb.Tier) { row.MaxTimestamp = -1 })
		a.tierWith("retention.ms", "600000")
		a.wantStarts(0, 4)
		a.changeRow(func(row *statepb.Tier) { row.MaxTimestamp = 0 })
		a.wantStarts(4, 4)
	})
}

func (a *archived) row() *state.Tier {
	row, _ := a.view().Tier(a.topic, 0)
	return row
}

func (a *archived) changeRow(change func(*statepb.Tier)) {
	old := a.row()
	row := &statepb.Tier{End: int64(old.End), Bytes: old.Bytes, LastEpoch: int32(old.LastEpoch), Manifest: old.Manifest + "'", MaxTimestamp: old.MaxTimestamp}
	change(row)
	commit := &statepb.TierCommit{TopicId: a.topic[:], LeaderEpoch: int32(a.partitionState("t", 0).LeaderEpoch), PreviousManifest: old.Manifest, Tier: row}
	a.command(&statepb.Command{Body: &statepb.Command_CommitTiers{CommitTiers: &statepb.CommitTiers{Partitions: []*statepb.TierCommit{commit}}}})
}

func TestRowThatEndsAtTheHighWatermarkExpires(t *testing.T) {
	for _, hangs := range []bool{true, false} {
		withArchive(t, func(_ *testing.T, a *archived) {
			a.tierWith()
			a.fill(3, time.Now().Add(-time.Hour))
			a.offload(3)
			if hangs {
				a.tierWith("local.retention.bytes", "1")
				a.wantStarts(0, 2)
			}
			a.hangs.Store(hangs)
			a.tierWith("retention.ms", "600000")
			a.wantStarts(3, 3)
		})
	}
}
