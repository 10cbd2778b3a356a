package partition

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// archived is a cluster of three brokers with partition t-0, and the object store of that
// partition. Each uploaded batch is a segment object.
type archived struct {
	*cluster
	tier.Remote // only Segments is used
	topic       id.TopicID
	hangs       atomic.Bool
	skipped     atomic.Int64 // if positive, an offset that downloads skip
	failFrom    atomic.Int64 // unless 0, downloads fail at this offset
	downloaded  atomic.Int64 // batches

	storeMu sync.Mutex
	batches []record.Batch
	base    tier.RestoreBase
}

// withArchive runs a test in a bubble. A local segment holds two of the batches that fill writes.
func withArchive(t *testing.T, test func(*testing.T, *archived)) {
	withArchiveAt(t, state.MaxLevel, test)
}

func withArchiveAt(t *testing.T, level uint32, test func(*testing.T, *archived)) {
	synctest.Test(t, func(t *testing.T) {
		a, cfg := &archived{}, fastRetention
		cfg.SegmentBytes, cfg.MinISR, cfg.Cleaner.Every, cfg.TimestampAfterMax = 1000, 1, time.Second, 1e4*time.Hour
		a.cluster = newClusterAt(t, level, 3, cfg, func(c *cluster) { c.remote, c.restorer = a, a })
		a.topic = a.createTopic("t", 1, []int32{1, 2, 3})
		a.setBackup(statepb.BackupMode_BACKUP_ACTIVE, 0)
		a.leader("t", 0)
		test(t, a)
	})
}

func (a *archived) command(cmd *statepb.Command) {
	a.t.Helper()
	if res := a.do(cmd); res.Code != statepb.Code_OK || len(res.Parts) > 0 && res.Parts[0].Code != statepb.Code_OK {
		a.t.Fatal(res)
	}
}

func (a *archived) setBackup(mode statepb.BackupMode, current id.Index) {
	b := a.view().Backup()
	b.Mode, b.CurrentIndex = mode, uint64(current)
	a.command(&statepb.Command{Body: &statepb.Command_SetBackupState{SetBackupState: &statepb.SetBackupState{State: b}}})
}

func (a *archived) tierWith(settings ...string) {
	a.setConfig("t", append(settings, "remote.storage.enable", "true")...)
	synctest.Wait()
}

func (a *archived) fill(records int, timestamp time.Time) {
	for range records {
		must(a.t, a.leader("t", 0).produce("t", 0, -1, time.Minute, batchAt(a.t, timestamp, 400)).Err)
	}
}

func (a *archived) barrier() id.Index {
	synctest.Wait()
	a.command(&statepb.Command{Body: &statepb.Command_BackupBarrier{BackupBarrier: &statepb.BackupBarrier{}}})
	return a.view().Index()
}

func (a *archived) tryCut(barrier id.Index) (cut *tier.Cut, err error) {
	eventually(a.t, "a cut", func() bool {
		cut, err = a.leader("t", 0).m.Cut(a.topic, 0, barrier)
		return !errors.Is(err, tier.ErrNotReady)
	})
	return cut, err
}

func (a *archived) cutAt(barrier id.Index) *tier.Cut {
	a.t.Helper()
	cut, err := a.tryCut(barrier)
	must(a.t, err)
	return cut
}

func (a *archived) stored() []record.Batch {
	a.storeMu.Lock()
	defer a.storeMu.Unlock()
	return a.batches
}

// upload extends the stored batches up to an offset.
func (a *archived) upload(cut *tier.Cut, upTo id.Offset) {
	batches, from := a.stored(), cut.Start
	if n := len(batches); n > 0 {
		from = batches[n-1].LastOffset() + 1
	}
	for from < upTo {
		read, err := cut.Log.Read(from, upTo, 1, nil)
		must(a.t, err)
		batches, from = append(batches, slices.Clone(read.Data)), read.End
	}
	a.storeMu.Lock()
	defer a.storeMu.Unlock()
	a.batches = batches
}

// commit publishes all stored batches in the tier row.
func (a *archived) commit(cut *tier.Cut) {
	row := &statepb.Tier{Manifest: fmt.Sprint(a.view().Index())}
	for _, b := range a.stored() {
		row.End, row.LastEpoch = int64(b.LastOffset()+1), int32(b.LeaderEpoch())
		row.Bytes, row.MaxTimestamp = row.Bytes+int64(len(b)), max(row.MaxTimestamp, b.MaxTimestamp())
	}
	c := &statepb.TierCommit{TopicId: a.topic[:], LeaderEpoch: int32(cut.LeaderEpoch), Tier: row}
	if old, ok := a.view().Tier(a.topic, 0); ok {
		c.PreviousManifest = old.Manifest
	}
	a.command(&statepb.Command{Body: &statepb.Command_CommitTiers{CommitTiers: &statepb.CommitTiers{Partitions: []*statepb.TierCommit{c}}}})
}

func (a *archived) offload(upTo id.Offset) {
	cut := a.cutAt(a.barrier())
	a.upload(cut, upTo)
	a.commit(cut)
}

// wantStarts lets retention run, then checks the log start offsets of clients and of each replica.
func (a *archived) wantStarts(client, local id.Offset) {
	a.t.Helper()
	time.Sleep(4 * time.Second)
	a.wantStart(client)
	for n, b := range a.brokers {
		if b.up.Load() && a.logStart(n) != local {
			a.t.Errorf("the log of broker %d starts at %d, want %d", n, a.logStart(n), local)
		}
	}
}

func (a *archived) Segments(ctx context.Context, l tier.RemoteLog) iter.Seq2[tier.RemoteSegment, error] {
	return func(yield func(tier.RemoteSegment, error) bool) {
		if a.hangs.Load() {
			<-ctx.Done()
			yield(tier.RemoteSegment{}, ctx.Err())
			return
		}
		for _, b := range a.stored() {
			s := tier.RemoteSegment{Base: b.BaseOffset(), End: b.LastOffset() + 1, Bytes: int64(len(b)), MaxTimestamp: b.MaxTimestamp(), ModTime: b.MaxTimestamp()}
			if s.End > l.Start && s.Base < l.End && !yield(s, nil) {
				return
			}
		}
	}
}

// restoreAs restores the stored batches as another topic.
func (a *archived) restoreAs(name string, base tier.RestoreBase, end id.Offset) id.TopicID {
	a.storeMu.Lock()
	a.base = base
	a.storeMu.Unlock()
	topic := id.TopicID{2, 1}
	p := &statepb.RestoredPartition{Replicas: []int32{1, 2, 3}, Start: int64(base.Start), LocalStart: int64(base.Start), End: int64(end)}
	a.command(&statepb.Command{Body: &statepb.Command_RestoreBackup{RestoreBackup: &statepb.RestoreBackup{Point: "point", Snapshot: a.view().BackupSnapshot(),
		Topics: []*statepb.RestoredTopic{{Source: "t", Name: name, TopicId: topic[:], Partitions: []*statepb.RestoredPartition{p}}}}}})
	return topic
}

var errStoreDown = errors.New("the store is down")

func (a *archived) Download(ctx context.Context, _ id.TopicID, _ int32, to tier.RestoreSink) error {
	a.storeMu.Lock()
	base := a.base
	a.storeMu.Unlock()
	from, err := to.Begin(base)
	for _, b := range a.stored() {
		if limit := id.Offset(a.failFrom.Load()); err == nil && limit > 0 && b.LastOffset() >= limit {
			return errStoreDown
		}
		if b.LastOffset() >= from {
			a.downloaded.Add(1)
		}
		if at := id.Offset(a.skipped.Load()); err == nil && at > 0 && at >= from && at == b.LastOffset() {
			err = to.Skip(ctx, tier.RestoreGap{From: at, To: at + 1})
		} else if err == nil {
			err = to.Append(b, 0) // also those that the log has
		}
	}
	return err
}
