package replica

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// newRestoring returns an empty replica of the topic "copy", which must download the offsets up to 6.
func newRestoring(t *testing.T) *fixture {
	x := newFixture(t)
	topic := id.TopicID{2}
	partitions := slices.Repeat([]*statepb.RestoredPartition{{Replicas: []int32{1, 2, 3}, End: 6}}, 2)
	x.apply(&statepb.Command_RestoreBackup{RestoreBackup: &statepb.RestoreBackup{
		Point: "point", Snapshot: x.state.View().BackupSnapshot(),
		Topics: []*statepb.RestoredTopic{{Source: "t", Name: "copy", TopicId: topic[:], Partitions: partitions}},
	}})
	x.Replica = x.openPartition("copy", topic, 0)
	return x
}

func (x *fixture) sink() restoreSink { return restoreSink{x.Replica, x.store.log} }

func (x *fixture) allowGaps() {
	allow := &statepb.AllowRestoreGaps{TopicIds: [][]byte{x.TopicID[:]}}
	x.apply(&statepb.Command_AllowRestoreGaps{AllowRestoreGaps: allow})
}

// commitGap records that another replica has skipped the offsets in [from, to).
func (x *fixture) commitGap(from, to int64) {
	x.allowGaps()
	gap := &statepb.RecordRestoreGap{TopicId: x.TopicID[:], From: from, To: to}
	x.apply(&statepb.Command_RecordRestoreGap{RecordRestoreGap: gap})
}

// endRestore reports the partition as restored by all its replicas.
func (x *fixture) endRestore() {
	for b := id.BrokerID(1); b <= 3; b++ {
		x.apply(&statepb.Command_ReplicasRestored{ReplicasRestored: &statepb.ReplicasRestored{
			Broker: int32(b), BrokerEpoch: uint64(x.env.BrokerEpoch(b)),
			Partitions: []*statepb.TopicPartitions{{TopicId: x.TopicID[:], Partitions: []int32{0}}},
		}})
	}
}

func TestReplicaIsRestoredOnlyWithItsWholeSyncedLog(t *testing.T) {
	downloaded := func(then func(*fixture)) func(*fixture) {
		return func(x *fixture) {
			x.write(0, 6)
			then(x)
		}
	}
	runScenariosFrom(t, newRestoring, func(x *fixture) bool { return x.Restore.Done() }, []scenario[bool]{
		{"it is synced", downloaded(nothing), true},
		{"it is not", func(x *fixture) { x.writeUnsynced(0, 6) }, false},
		{"it is corrupt", downloaded(func(x *fixture) { x.integrity.found(1) }), false},
		{"it has records that another replica skipped", downloaded(func(x *fixture) { x.commitGap(2, 3) }), false},
		{"the restore is over", downloaded((*fixture).endRestore), false},
	})
}

func TestOnlyAnOpenReplicaHasARestoreTarget(t *testing.T) {
	runScenariosFrom(t, newRestoring, func(x *fixture) bool { return x.Restore.Target() != nil }, []scenario[bool]{
		{"open", nothing, true},
		{"deleted", func(x *fixture) { x.Meta.updateRow(deletedRow) }, false},
		{"closed", func(x *fixture) { x.set.StopServing() }, false},
	})
}

func TestRestoreSucceedsOnlyWithADurableLog(t *testing.T) {
	var end id.Offset
	var downloadErr error
	setup := func(t *testing.T) *fixture {
		end = 6
		downloadErr = nil
		return newRestoring(t)
	}
	observe := func(x *fixture) bool {
		err := x.Restore.Run(func(sink tier.RestoreSink) error {
			return errors.Join(sink.Append(x.batches(0, 0, end), 0), downloadErr)
		})
		if x.integrity.complete != (err == nil) || (x.store.log.Failed() != nil) != (x.lead.role == Failed) {
			x.t.Errorf("after %v, the replica is %v with complete = %v", err, x.lead.role, x.integrity.complete)
		}
		x.losePower()
		if got := x.store.log.LogEnd(); err == nil && got != 6 {
			x.t.Errorf("the log ends at %d after a power loss, want 6", got)
		}
		return err == nil
	}
	runScenariosFrom(t, setup, observe, []scenario[bool]{
		{"the whole log", nothing, true},
		{"records after the target are left out", func(*fixture) { end = 8 }, true},
		{"the backup is too short", func(*fixture) { end = 5 }, false},
		{"the download fails", func(*fixture) { downloadErr = errPeer }, false},
		{"the sync fails", func(x *fixture) { x.failOn(vfs.OpSync, ".log") }, false},
		{"the disk is full", func(x *fixture) { x.freeBytes = 1 }, false},
	})
}

func TestDownloadWritesOnlyToTheLogThatItBeganWith(t *testing.T) {
	var sink restoreSink
	setup := func(t *testing.T) *fixture {
		x := newRestoring(t)
		sink = x.sink()
		return x
	}
	observe := func(*fixture) string {
		err := sink.write(func(*log.Log, *state.RestoreTarget) error { return nil })
		return fmt.Sprint(err)
	}
	const interrupted = "the download of copy-0 was interrupted"
	runScenariosFrom(t, setup, observe, []scenario[string]{
		{"nothing has changed", nothing, "<nil>"},
		{"the restore is over", (*fixture).endRestore, interrupted},
		{"the replica has a role", func(x *fixture) { x.becomeFollower(x.Row()) }, interrupted},
		{"it has failed", func(x *fixture) {
			x.Faults.fail("write", errDisk)
		}, "the log of copy-0 is offline: " + errDisk.Error()},
		{"its log was reopened", func(x *fixture) {
			x.Faults.fail("write", errDisk)
			x.clock.boot += x.env.RetryFailed
			x.reopenIfDue(x.Config(), false)
		}, interrupted},
	})
}

func TestDownloadResumesAfterItsLastUsableRecord(t *testing.T) {
	setup := func(t *testing.T) *fixture {
		x := newRestoring(t)
		x.write(0, 4)
		return x
	}
	observe := func(x *fixture) extent {
		from, err := x.sink().Begin(tier.RestoreBase{EpochBefore: -1})
		if err != nil || from != x.store.log.LogEnd() {
			x.t.Errorf("got %d, %v; want the log end", from, err)
		}
		if gap := x.Meta.firstGapConflict(x.store.log); gap >= 0 {
			x.t.Errorf("the log still conflicts with the gap at offset %d", gap)
		}
		return x.extent()
	}
	skip := func(x *fixture, from, to id.Offset, markers ...log.Marker) {
		x.must(x.store.log.Restorer().AppendGap(from, to, markers, 1000, 0))
	}
	runScenariosFrom(t, setup, observe, []scenario[extent]{
		{"all are usable", nothing, extent{end: 4}},
		{"corruption", func(x *fixture) { x.integrity.found(2) }, extent{end: 2}},
		{"records in a gap", func(x *fixture) { x.commitGap(2, 3) }, extent{0, 2, true}},
		{"a gap before corruption", func(x *fixture) {
			x.commitGap(1, 2)
			x.integrity.found(3)
		}, extent{0, 1, true}},
		{"corruption before a gap", func(x *fixture) {
			x.commitGap(3, 4)
			x.integrity.found(1)
		}, extent{end: 1}},
		{"a gap that is yet to come", func(x *fixture) { x.commitGap(5, 6) }, extent{end: 4}},
		{"a gap that it has skipped", func(x *fixture) {
			x.commitGap(4, 6)
			skip(x, 4, 6, log.Marker{ProducerID: 1})
		}, extent{end: 6}},
		{"a gap that it has partly skipped", func(x *fixture) {
			x.commitGap(4, 6)
			skip(x, 4, 5)
		}, extent{0, 4, true}},
		{"a gap within a longer one that it has skipped", func(x *fixture) {
			x.commitGap(4, 5)
			skip(x, 4, 6)
		}, extent{end: 6}},
		{"a log beyond the target is no download", func(x *fixture) { x.write(0, 7) }, extent{setAside: true}},
	})
}

func TestOnlyAnEmptyLogRestartsAtAnOverlappingBatch(t *testing.T) {
	observe := func(x *fixture) extent {
		h := record.PlainHeader()
		h.LeaderEpoch = 0
		_ = x.sink().Append(x.batch(h, 1, 3), 0) // the extent shows whether it was rejected
		return x.extent()
	}
	runScenariosFrom(t, newRestoring, observe, []scenario[extent]{
		{"empty", func(x *fixture) { x.must(x.reset(x.store.log, 2)) }, extent{start: 1, end: 4}},
		{"with records", func(x *fixture) { x.write(0, 2) }, extent{end: 2}},
	})
}

func TestGapMarkers(t *testing.T) {
	open := []log.OpenTransaction{{ProducerID: 7, Epoch: 2}}
	abort := []log.Marker{{ProducerID: 7, ProducerEpoch: 2}}
	commit := []log.Marker{{ProducerID: 7, ProducerEpoch: 2, Commit: true}}
	aborted := func(producer int64, marker id.Offset) []tier.RemoteAbort {
		return []tier.RemoteAbort{{ProducerID: producer, Marker: marker}}
	}
	for _, c := range []struct {
		name     string
		aborted  []tier.RemoteAbort
		complete bool
		want     []log.Marker
		unknown  int
	}{
		{"it is not among all aborted ones", nil, true, commit, 0},
		{"its outcome is unknown", nil, false, abort, 1},
		{"another producer's was aborted", aborted(8, 10), true, commit, 0},
		{"its producer's previous one was aborted", aborted(7, 9), true, commit, 0},
		{"it was aborted at the start of the gap", aborted(7, 10), true, abort, 0},
		{"it was aborted at its end, by an incomplete list", aborted(7, 19), false, abort, 0},
		{"its marker follows the gap", aborted(7, 20), true, nil, 0},
	} {
		gap := tier.RestoreGap{From: 10, To: 20, Aborted: c.aborted, AbortedComplete: c.complete}
		if got, unknown := gapMarkers(open, gap); !slices.Equal(got, c.want) || unknown != c.unknown {
			t.Errorf("%s: got %+v and %d unknown, want %+v and %d", c.name, got, unknown, c.want, c.unknown)
		}
	}
}

func TestGapIsWrittenOnlyOnceItIsCommitted(t *testing.T) {
	type result struct {
		end    id.Offset
		failed bool
	}
	var gap tier.RestoreGap
	setup := func(t *testing.T) *fixture {
		x := newRestoring(t)
		x.openTransaction(state.ProducerEpoch{ID: 1}, 0)
		x.openTransaction(state.ProducerEpoch{ID: 2}, 0)
		gap = tier.RestoreGap{From: 2, To: 4}
		return x
	}
	observe := func(x *fixture) result {
		err := x.sink().Skip(x.t.Context(), gap)
		return result{x.store.log.LogEnd(), err != nil}
	}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"it is committed", (*fixture).allowGaps, result{4, false}},
		{"it is rejected", nothing, result{2, true}},
		{"its outcome is unknown", func(x *fixture) { x.answerProposals(nil, errPeer) }, result{2, true}},
		{"it is too small for the markers", func(x *fixture) {
			x.allowGaps()
			gap.To = 3
		}, result{2, true}},
		{"it is too small, but no records follow", func(x *fixture) {
			x.allowGaps()
			gap = tier.RestoreGap{From: 2, To: 3, Last: true}
		}, result{3, false}},
	})
}

func TestRestoredTransactionIsAbortedBeforeItsProducerContinues(t *testing.T) {
	type result struct {
		below  id.Offset
		aborts int
		append error
	}
	var p state.ProducerEpoch
	setup := func(t *testing.T) *fixture {
		x := newRestoring(t)
		x.endRestore()
		p = x.nextProducer(noProducer)
		x.beginTransaction(p)
		return x
	}
	observe := func(x *fixture) result {
		return result{x.Meta.RestoredBelow(x.store.log), len(x.Meta.restoredAborts(x.store.log)), x.checkBatchOf(p)}
	}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"an empty log", nothing, result{}},
		{"it was open at the recovery point", func(x *fixture) {
			x.openTransaction(p, 0)
			x.write(x.Row().WritableEpoch, 2)
		}, result{1, 1, errcode.ErrNotLeader}},
		{"it began afterwards", func(x *fixture) {
			x.write(0, 1)
			x.openTransaction(p, x.Row().WritableEpoch)
		}, result{below: 1}},
		{"no restored record is left", func(x *fixture) {
			x.must(x.reset(x.store.log, 6))
			x.openTransaction(p, x.Row().WritableEpoch)
		}, result{}},
	})
}

func TestRestoringReplicaTakesNoRole(t *testing.T) {
	for _, leader := range []id.BrokerID{1, 2} {
		x := newRestoring(t)
		x.update(ledBy(leader, x.Row().LeaderEpoch, 1, 2, 3))
		if x.lead.role != Idle {
			t.Errorf("under leader %d the replica is %v, want it idle", leader, x.lead.role)
		}
	}
}
