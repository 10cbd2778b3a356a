package replica

import (
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// receive applies a response to a fetch from the follower's log end.
func (x *fixture) receive(fill func(*replication.Response)) error {
	pos, _ := x.Position(2, 1<<20)
	res := replication.NewResponse(x.Key())
	fill(&res)
	_, err := x.ApplyFetch(pos, &res)
	return err
}

func TestFollowerAcknowledgesOnlySyncedRecords(t *testing.T) {
	type result struct {
		fetches, needsSync bool
		offset             id.Offset
	}
	observe := func(x *fixture) result {
		pos, ok := x.Position(2, 1<<20)
		return result{ok, x.NeedsSync(), pos.Offset}
	}
	runScenariosFrom(t, newFollower, observe, []scenario[result]{
		{"all are synced", nothing, result{true, false, 4}},
		{"some are not", func(x *fixture) { x.writeUnsynced(3, 6) }, result{true, true, 4}},
		{"it follows another leader", func(x *fixture) { x.update(ledBy(3, 6, 1, 2, 3)) }, result{}},
		{"it leads", func(x *fixture) {
			x.leadIn(6)
			x.writeUnsynced(6, 6)
		}, result{}},
		{"it has no log", (*fixture).loseLog, result{true, false, -1}},
		{"it has no log, and another leader", func(x *fixture) {
			x.loseLog()
			x.changeRow(ledBy(3, 6, 1, 2, 3))
		}, result{}},
	})
}

func TestResponseToAnEarlierPositionIsIgnored(t *testing.T) {
	var pos replication.Position
	setup := func(t *testing.T) *fixture {
		x := newFollower(t)
		pos, _ = x.Position(2, 1<<20)
		return x
	}
	observe := func(x *fixture) id.Offset {
		res := replication.NewResponse(x.Key())
		res.Diverging = replication.EpochEnd{Epoch: 3, End: 1}
		_, err := x.ApplyFetch(pos, &res)
		x.must(err)
		return x.store.log.LogEnd()
	}
	runScenariosFrom(t, setup, observe, []scenario[id.Offset]{
		{"nothing has changed", nothing, 1},
		{"the leader epoch has", func(x *fixture) { x.followIn(6) }, 4},
		{"the role has", func(x *fixture) { x.set.StopServing() }, 4},
		{"the log was reopened", func(x *fixture) {
			x.Faults.fail("write", errDisk)
			x.clock.boot += x.env.RetryFailed
			x.followIn(5)
		}, 4},
	})
}

func TestFailedAppendIsBlamedOnItsCause(t *testing.T) {
	type result struct{ ownLog, leader, disk bool }
	var records []byte
	observe := func(x *fixture) result {
		err := x.receive(func(res *replication.Response) { res.Records = records })
		if err == nil {
			x.t.Error("the append has succeeded")
		}
		return result{x.integrity.corrupt(), x.hasLogged("rejected an invalid batch"), x.Faults.writeErr != nil}
	}
	runScenariosFrom(t, newFollower, observe, []scenario[result]{
		{"an epoch below that of the last local batch", func(x *fixture) {
			records = x.batches(2, 4, 5)
		}, result{ownLog: true}},
		{"epochs that decrease within the response", func(x *fixture) {
			records = append(x.batches(4, 4, 5), x.batches(3, 5, 6)...)
		}, result{leader: true}},
		{"a lower epoch, and no local batch", func(x *fixture) {
			x.must(x.store.log.Retention().SetLogStart(4, 0))
			records = x.batches(2, 4, 5)
		}, result{leader: true}},
		{"a wrong checksum", func(x *fixture) {
			records = x.batches(3, 4, 5)
			records[len(records)-2] ^= 1
		}, result{leader: true}},
		{"offsets that the log has", func(x *fixture) { records = x.batches(3, 2, 3) }, result{leader: true}},
		{"a rejected write", func(x *fixture) {
			records = x.batches(3, 4, 5)
			x.failOn(vfs.OpWriteAt, ".log")
		}, result{disk: true}},
		{"a closed log", func(x *fixture) {
			records = x.batches(3, 4, 5)
			x.must(x.store.log.Close())
		}, result{}},
	})
}

func TestFollowerAdoptsTheLeadersLogStart(t *testing.T) {
	type result struct {
		start               id.Offset
		failed, cannotWrite bool
	}
	var start id.Offset
	var records []byte
	setup := func(t *testing.T) *fixture {
		start = 2
		records = nil
		return newFollower(t)
	}
	observe := func(x *fixture) result {
		err := x.receive(func(res *replication.Response) {
			res.LogStart = start
			res.Records = records
		})
		return result{x.store.log.LogStart(), err != nil, x.Faults.CannotWrite()}
	}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"within its log", nothing, result{start: 2}},
		{"at its log end", func(*fixture) { start = 4 }, result{start: 4}},
		{"not before it has fetched that far", func(*fixture) { start = 5 }, result{}},
		{"a deletion ends an earlier write error", func(x *fixture) { x.Faults.recordWriteError(errDisk) }, result{start: 2}},
		{"a response that deletes nothing does not", func(x *fixture) {
			start = 0
			x.Faults.recordWriteError(errDisk)
		}, result{cannotWrite: true}},
		{"nor does one whose records cannot be written", func(x *fixture) {
			records = x.batches(3, 4, 5)
			x.failOn(vfs.OpWriteAt, "0.log")
		}, result{2, true, true}},
		{"a failed deletion is a write error", func(x *fixture) {
			x.failOn(vfs.OpCreate, "barnabas.checkpoint")
		}, result{0, true, true}},
		{"unless the whole log has failed", (*fixture).failSync, result{failed: true}},
		{"or is closed", func(x *fixture) { x.must(x.store.log.Close()) }, result{failed: true}},
	})
}

func TestTruncationKeepsWhatMayBeCommitted(t *testing.T) {
	type result struct {
		extent
		complete bool
		counted  int64
	}
	var to id.Offset
	setup := func(t *testing.T) *fixture {
		to = 2
		return newFollower(t)
	}
	observe := func(x *fixture) result {
		x.must(x.receive(func(res *replication.Response) { res.Diverging = replication.EpochEnd{Epoch: 3, End: to} }))
		if end := x.store.log.LogEnd(); x.store.hw > end || x.checkpointed().End > to {
			x.t.Errorf("the log ends at %d, with high watermark %d and checkpoint %v",
				end, x.store.hw, x.checkpointed())
		}
		return result{x.extent(), x.integrity.complete, x.set.TruncatedRecords()}
	}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"at the high watermark", func(x *fixture) { x.store.raiseHighWatermark(2) }, result{extent{end: 2}, true, 2}},
		{"below it", func(x *fixture) { x.store.raiseHighWatermark(3) }, result{extent{0, 2, true}, false, 2}},
		{"after an unclean election", (*fixture).afterUncleanElection, result{extent{0, 2, true}, true, 2}},
		{"a mirror loses nothing", (*fixture).mirror, result{extent{end: 2}, true, 0}},
		{"it removes more than the leader asked for", func(x *fixture) {
			_, err := x.store.log.AppendAsLeader(x.batch(record.PlainHeader(), 0, 2), 3, 0)
			x.must(err)
			x.must(x.flush.sync())
			to = 5
		}, result{extent{end: 4}, false, 3}},
	})
}

func TestResetKeepsRecordsThatTheLeaderMayHaveLost(t *testing.T) {
	observe := func(x *fixture) extent {
		x.must(x.receive(func(res *replication.Response) {
			res.Code = replication.CodeOffsetOutOfRange
			res.LogStart = 9
		}))
		return x.extent()
	}
	runScenariosFrom(t, newFollower, observe, []scenario[extent]{
		{"clean elections", nothing, extent{9, 9, false}},
		{"an unclean election", (*fixture).afterUncleanElection, extent{9, 9, true}},
	})
}

func TestFollowerSyncsAtFlushMessages(t *testing.T) {
	for messages, want := range map[int64]id.Offset{2: 6, 3: 4} {
		x := newFollower(t)
		x.env.UnsyncedAcks = true
		x.configure(func(conf *TopicConfig) { conf.FlushMessages = messages })
		x.must(x.receive(func(res *replication.Response) { res.Records = x.batches(3, 4, 6) }))
		if got := x.store.log.SyncedEnd(); got != want {
			t.Errorf("flush.messages=%d: synced up to %d, want %d", messages, got, want)
		}
	}
}

func TestOnlyAnUnneededFollowerPausesItsCatchUp(t *testing.T) {
	runScenariosFrom(t, newFollower, func(x *fixture) bool { return x.Meta.MayPauseCatchUp() }, []scenario[bool]{
		{"outside the ISR", (*fixture).leaveISR, true},
		{"in the ISR", nothing, false},
		{"the ISR is too small", func(x *fixture) { x.update(ledBy(2, 5, 2)) }, false},
		{"a throttle sets its rate", func(x *fixture) {
			x.leaveISR()
			x.configure(func(conf *TopicConfig) { conf.ThrottledIn = "*" })
		}, false},
	})
}

func TestAddedReplicaMayBeTheOnlyCopy(t *testing.T) {
	setup := func(t *testing.T) *fixture {
		x := newFollower(t)
		x.changeRow(ledBy(2, x.recoverMetadata(), 2, 3))
		x.changeRow(func(p *state.Partition) { p.Adding = []id.BrokerID{1} })
		return x
	}
	change := func(f func(*state.Partition)) func(*fixture) { return func(x *fixture) { x.changeRow(f) } }
	runScenariosFrom(t, setup, func(x *fixture) bool { return x.Meta.mayBeOnlyCopy(x.store.log) }, []scenario[bool]{
		{"its records predate a recovery", nothing, true},
		{"it is not being added", change(func(p *state.Partition) { p.Adding = nil }), false},
		{"it is electable", change(func(p *state.Partition) { p.Eligible = []id.BrokerID{1} }), false},
		{"it is empty", func(x *fixture) { x.must(x.store.log.Retention().SetLogStart(4, 0)) }, false},
		{"it has followed the present leader", func(x *fixture) { x.write(x.Row().LeaderEpoch, 5) }, false},
	})
}

func TestRebuildDeletesOnlyAnExpendableLog(t *testing.T) {
	for _, keep := range []bool{false, true} {
		x := newFollower(t)
		x.leaveISR()
		_ = x.Repair.requestRebuild(&rebuild{keep: keep}) // it always returns errRebuild
		closed := x.set.RebuildIfRequested(x.Replica, x.Row(), func(id.TopicPartition) {})
		_, err := x.disk.Stat(x.Path)
		if !closed || err == nil || (len(x.setAside) > 0) != keep || x.checkpointed() != (logdir.Span{}) {
			t.Errorf("keep = %v: closed = %v, directory error %v, set aside %v, checkpoint %v",
				keep, closed, err, x.setAside, x.checkpointed())
		}
	}
}

func TestFollowerSendsItsTailUntilItsLeaderHasVerifiedIt(t *testing.T) {
	verify := func(x *fixture) { x.must(x.receive(func(*replication.Response) {})) }
	observe := func(x *fixture) id.Offset {
		pos, _ := x.Position(2, 1<<20)
		return pos.Tail.End
	}
	runScenariosFrom(t, newFollower, observe, []scenario[id.Offset]{
		{"the first fetch", nothing, 4},
		{"the tail is not synced", func(x *fixture) { x.writeUnsynced(3, 5) }, 0},
		{"after a response", verify, 0},
		{"in the next leader epoch", func(x *fixture) {
			verify(x)
			x.followIn(6)
		}, 4},
	})
}

func TestDivergentCompactedLogIsDiscardedOnlyByAMirror(t *testing.T) {
	observe := func(x *fixture) (keep bool) {
		x.leaveISR()
		x.must(x.store.log.FilledFrom(0, 4))
		err := x.receive(func(res *replication.Response) { res.Diverging = replication.EpochEnd{Epoch: 3, End: 2} })
		if err != errRebuild {
			x.t.Fatalf("got %v, want %v", err, errRebuild)
		}
		return x.Repair.rebuild.keep
	}
	runScenariosFrom(t, newFollower, observe, []scenario[bool]{
		{"an ordinary topic", nothing, true},
		{"a mirrored topic", (*fixture).mirror, false},
		{"a mirrored topic's only copy", func(x *fixture) {
			x.mirror()
			x.changeRow(func(p *state.Partition) {
				p.Adding = []id.BrokerID{1}
				p.LeaderEpoch = x.recoverMetadata()
			})
		}, true},
	})
}

func TestPositionReportsTheFollowersHealth(t *testing.T) {
	type result struct {
		leave, fit bool
		maxBytes   int32
		received   id.Offset
	}
	observe := func(x *fixture) result {
		pos, _ := x.Position(2, 100)
		return result{pos.Leave, pos.Fit, pos.MaxBytes, pos.Received}
	}
	rejectWrite := func(ago time.Duration) func(*fixture) {
		return func(x *fixture) {
			x.Faults.recordWriteError(errDisk)
			x.clock.boot += ago
		}
	}
	healthy := result{maxBytes: 100}
	unfit := result{leave: true, maxBytes: 100}
	runScenariosFrom(t, newFollower, observe, []scenario[result]{
		{"it is healthy", nothing, healthy},
		{"it has unsynced records", func(x *fixture) { x.writeUnsynced(3, 5) }, result{maxBytes: 100, received: 5}},
		{"its disk is full", func(x *fixture) { x.Faults.recordWriteError(syscall.ENOSPC) }, result{leave: true, fit: true}},
		{"a write failed recently", rejectWrite(10*time.Second - 1), result{true, true, 100, 0}},
		{"that error has expired", rejectWrite(10 * time.Second), healthy},
		{"it cannot delete", func(x *fixture) {
			x.Faults.recordWriteError(errDisk)
			x.logStart.triedToDelete(2, 0)
		}, unfit},
		{"its log is corrupt", func(x *fixture) { x.integrity.found(0) }, unfit},
		{"it has lost records", func(x *fixture) { x.integrity.opened(1) }, unfit},
		{"its log has failed", func(x *fixture) { x.Faults.fail("write", errDisk) }, result{leave: true, fit: true}},
		{"after it lost records", func(x *fixture) {
			x.integrity.opened(9)
			x.Faults.fail("write", errDisk)
		}, result{leave: true}},
	})
}

func TestFailedFollowerFetchesUntilNobodyWaitsForIt(t *testing.T) {
	type result struct{ fetches, backsOff bool }
	var fetchers *fetchedLeader
	var code int16
	setup := func(t *testing.T) *fixture {
		x := newFollower(t)
		fetchers = new(fetchedLeader)
		x.host.Fetchers = fetchers
		code = replication.CodeOffsetOutOfRange
		x.Faults.fail("write", errDisk)
		return x
	}
	observe := func(x *fixture) result {
		err := x.receive(func(res *replication.Response) { res.Code = code })
		return result{len(fetchers.brokers) > 0, err != nil}
	}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"it is in the ISR", nothing, result{true, true}},
		{"it has left", (*fixture).leaveISR, result{}},
		{"but the leader is comparing logs", func(x *fixture) {
			x.leaveISR()
			code = errcode.ErrNotLeader.Code
		}, result{true, true}},
	})
}

func TestResponseChangesOnlyWhatItShould(t *testing.T) {
	type result struct {
		extent
		hw        id.Offset
		lastEpoch id.LeaderEpoch
		failed    bool
	}
	var res replication.Response
	setup := func(t *testing.T) *fixture {
		x := newFollower(t)
		res = replication.NewResponse(x.Key())
		return x
	}
	observe := func(x *fixture) result {
		err := x.receive(func(out *replication.Response) { *out = res })
		return result{x.extent(), x.store.hw, x.store.log.EpochAt(x.store.log.LogEnd() - 1), err != nil}
	}
	outOfRange := func(*fixture) {
		res.Code = replication.CodeOffsetOutOfRange
		res.LogStart = 9
		res.EpochBefore = 4
	}
	records := func(x *fixture) {
		res.Records = x.batches(4, 4, 6)
		res.HighWatermark = 9
	}
	diverges := func(*fixture) { res.Diverging = replication.EpochEnd{Epoch: 3, End: 2} }
	and := func(steps ...func(*fixture)) func(*fixture) {
		return func(x *fixture) {
			for _, step := range steps {
				step(x)
			}
		}
	}
	failing := func(kind vfs.OpKind, name string) func(*fixture) { return func(x *fixture) { x.failOn(kind, name) } }
	noCheckpoint := failing(vfs.OpSync, logdir.EndsFile)
	rejected := result{extent{end: 4}, 0, 3, true}
	notStored := result{extent{end: 4}, 4, 3, true}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"the high watermark stops at the log end", records, result{extent{end: 6}, 6, 4, false}},
		{"it never decreases", func(x *fixture) {
			x.store.raiseHighWatermark(3)
			res.HighWatermark = 2
		}, result{extent{end: 4}, 3, 3, false}},
		{"an error", and(records, func(*fixture) { res.Code = errcode.ErrNotLeader.Code }), rejected},
		{"a full disk", and(records, func(x *fixture) { x.freeBytes = 1 }), notStored},
		{"a reset keeps the epoch", and((*fixture).leaveISR, outOfRange), result{extent{9, 9, false}, 0, 4, false}},
		{"that epoch cannot be stored", and(outOfRange, func(x *fixture) {
			x.must(x.reset(x.store.log, 9))
			res.Code = 0
			x.failOn(vfs.OpCreate, "leader-epoch")
		}), result{extent{9, 9, false}, 0, -1, true}},
		{"an empty log learns the epoch later", and(outOfRange, func(x *fixture) {
			x.must(x.reset(x.store.log, 9))
			res.Code = 0
		}), result{extent{9, 9, false}, 0, 4, false}},
		{"the producer state of a reset is invalid", and(outOfRange, func(*fixture) {
			res.Producers = []byte("garbage")
		}), result{extent{9, 9, false}, 0, -1, true}},
		{"records do not precede the producer state", func(x *fixture) {
			x.must(x.reset(x.store.log, 9))
			res.LogStart = 9
			res.Producers = []byte("garbage")
			res.Records = x.batches(4, 9, 10)
		}, result{extent{9, 9, false}, 0, -1, true}},
		{"a reset cannot set records aside", and(outOfRange, (*fixture).afterUncleanElection, noCheckpoint), rejected},
		{"a truncation cannot lower the checkpoint", and(diverges, noCheckpoint), rejected},
		{"a batch overlaps the start of an empty log", func(x *fixture) {
			x.must(x.store.log.Retention().SetLogStart(4, 0))
			h := record.PlainHeader()
			h.LeaderEpoch = 4
			res.Records = x.batch(h, 3, 5)
			res.LogStart = 4
		}, result{extent{4, 6, false}, 0, 4, false}},
		{"a log that is only rebuilt is not set aside", and(diverges, (*fixture).afterUncleanElection, func(*fixture) {
			res.Diverging.End = 0
			res.LogStart = 0
			res.DeletesFrom = 9
		}), result{extent{}, 0, -1, false}},
	})
}

func TestFollowerStoresTheCompactionPointsBeforeTheRecords(t *testing.T) {
	for fails, want := range map[bool][3]id.Offset{false: {6, 7, 8}, true: {4, 0, 0}} {
		x := newFollower(t)
		if fails {
			x.failOn(vfs.OpCreate, x.Path)
		}
		err := x.receive(func(res *replication.Response) {
			res.Records = x.batches(3, 4, 6)
			res.DeletesFrom = 7
			res.ReplacedBy = 8
		})
		l := x.store.log
		if got := [3]id.Offset{l.LogEnd(), l.DeletesFrom(), l.ReplacedBy()}; got != want || (err != nil) != fails {
			t.Errorf("got the log end and compaction points %v and %v, want %v", got, err, want)
		}
	}
}

func TestFollowerForgetsTransactionsWhoseMarkersWereCompacted(t *testing.T) {
	for deletesFrom, want := range map[id.Offset]int{5: 1, 6: 0} {
		x := newFollower(t)
		x.openTransaction(state.ProducerEpoch{ID: 7}, 3)
		x.must(x.flush.sync())
		x.must(x.receive(func(res *replication.Response) {
			res.LogStart = 5
			res.DeletesFrom = deletesFrom
			res.Records = x.batches(3, 5, 7)
		}))
		if got := x.store.log.Producers().OpenTransactions(); len(got) != want {
			t.Errorf("with markers removed below %d, the open transactions are %+v", deletesFrom, got)
		}
	}
}

func TestFollowerIsCompleteOnlyIfItHasStoredTheResponse(t *testing.T) {
	x := newFollower(t)
	x.integrity.opened(9)
	x.failOn(vfs.OpWriteAt, ".log")
	err := x.receive(func(res *replication.Response) {
		res.Records = x.batches(3, 4, 9)
		res.HighWatermark = 4
	})
	if err == nil || x.integrity.complete || x.integrity.lostBelow != 9 {
		t.Errorf("got %v, complete = %v and a loss below %d", err, x.integrity.complete, x.integrity.lostBelow)
	}
}

func TestFollowerFailsWithItsLog(t *testing.T) {
	for name, prepare := range map[string]func(*fixture){
		"before the append": (*fixture).failSync,
		"at flush.messages": func(x *fixture) {
			x.env.UnsyncedAcks = true
			x.configure(func(conf *TopicConfig) { conf.FlushMessages = 1 })
			x.failOn(vfs.OpSync, ".log")
		},
	} {
		x := newFollower(t)
		prepare(x)
		end := x.store.log.LogEnd()
		err := x.receive(func(res *replication.Response) { res.Records = x.batches(3, end, end+1) })
		if sentinel(err) != errcode.ErrStorage || x.lead.role != Failed {
			t.Errorf("%s: got %v, and the replica is %v", name, err, x.lead.role)
		}
	}
}

func TestTruncationReportsTheCorruptionThatItSkips(t *testing.T) {
	for name, truncate := range map[string]func(*fixture) error{
		"follower": func(x *fixture) error {
			x.followIn(5)
			return x.receive(func(res *replication.Response) { res.Diverging = replication.EpochEnd{Epoch: 3, End: 3} })
		},
		"mirror": func(x *fixture) error {
			x.mirror()
			x.leadIn(5)
			return x.Mirror.Rewind(5, 3)
		},
	} {
		x := newFixture(t)
		x.corruptMarker()
		x.must(truncate(x))
		if x.integrity.corruptFrom != 1 {
			t.Errorf("%s: got corruption from %d, want 1", name, x.integrity.corruptFrom)
		}
	}
}
