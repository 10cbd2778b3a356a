package replica

import (
	"errors"
	"maps"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func (x *fixture) metadataFile() string { return filepath.Join(x.Path, "partition.metadata") }

func TestReopenedLogKnowsWhatItHasLost(t *testing.T) {
	type result struct {
		extent
		lostBelow    id.Offset
		checkpointed logdir.Span
	}
	observe := func(x *fixture) result { return result{x.extent(), x.integrity.lostBelow, x.checkpointed()} }
	offline := func(change func(*fixture) error) func(*fixture) {
		return func(x *fixture) { x.restart(func() { x.must(change(x)) }) }
	}
	ownedBy := func(topic id.TopicID) func(*fixture) {
		return offline(func(x *fixture) error { return log.WriteMetadata(x.disk, x.Path, topic) })
	}
	intact := result{extent{end: 4}, 0, logdir.Span{End: 4}}
	other := id.TopicID{2}
	runScenariosFrom(t, newFollower, observe, []scenario[result]{
		{"nothing", (*fixture).losePower, intact},
		{"only unsynced records", func(x *fixture) {
			x.writeUnsynced(3, 6)
			x.losePower()
		}, intact},
		{"its directory", offline(func(x *fixture) error {
			return vfs.RemoveAll(x.disk, x.Path)
		}), result{extent{}, 4, logdir.Span{End: 4, Lost: true}}},
		{"only its topic ID", offline(func(x *fixture) error { return x.disk.Remove(x.metadataFile()) }), intact},
		{"a bit of its topic ID", ownedBy(other), intact},
		{"its directory, to that of another topic", func(x *fixture) {
			x.createTopic("u", other, 1)
			x.must(x.dirs.Ends.Put(maps.All(map[state.TopicIDPartition]logdir.Span{{Topic: other}: {End: 4}})))
			ownedBy(other)(x)
		}, result{extent{setAside: true}, 4, logdir.Span{End: 4, Lost: true}}},
	})
}

func TestDirectoryOfAnotherTopicIsKept(t *testing.T) {
	type result struct{ refused, setAside, keptForUndelete bool }
	other := id.TopicID{2}
	var claimant id.TopicID
	setup := func(t *testing.T) *fixture {
		claimant = other
		return newFollower(t)
	}
	observe := func(x *fixture) result {
		x.set.Close(x.Replica, (*log.Log).Close)
		r := newReplica(x.shared, x.ID, claimant, x.Row(), x.Config(), x.Dir)
		_, err := r.store.claimDir()
		_, keptErr := x.disk.Stat(log.KeptPath(x.Path, logdir.EncodeID(testTopic)))
		return result{err != nil, len(x.setAside) > 0, keptErr == nil}
	}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"it has the same name, and another ID", nothing, result{setAside: true}},
		{"it was deleted, and may be undeleted", func(x *fixture) {
			x.setTopicConfig("file.delete.delay.ms", "60000")
			x.deleteTopic()
		}, result{keptForUndelete: true}},
		{"its name differs only in case", func(x *fixture) {
			x.createTopic("T", id.TopicID{3}, 1)
			x.must(log.WriteMetadata(x.disk, x.Path, id.TopicID{3}))
		}, result{refused: true}},
		{"its ID cannot be read", func(x *fixture) {
			x.failOn(vfs.OpOpen, "partition.metadata")
		}, result{refused: true}},
	})
}

func TestLogStaysClosedUntilItsLossIsCheckpointed(t *testing.T) {
	x := newFollower(t)
	x.loseLog()
	x.must(vfs.RemoveAll(x.disk, x.Path))
	x.failOn(vfs.OpSync, logdir.EndsFile)
	x.clock.boot += x.env.RetryFailed
	x.followIn(5)
	if x.lead.role != Failed {
		t.Errorf("the replica is %v, want it failed", x.lead.role)
	}
}

func TestUpdateNeverRevivesOrRewindsAReplica(t *testing.T) {
	runScenariosFrom(t, newFollower, func(x *fixture) Role { return x.lead.role }, []scenario[Role]{
		{"a row of an earlier leader epoch", func(x *fixture) {
			stale := x.changeRow(ledBy(id.NoBroker, 6, 1))
			x.followIn(7)
			x.Update(x.state.View(), stale, x.Config(), false)
		}, Following},
		{"a closed replica", func(x *fixture) {
			x.set.StopServing()
			x.followIn(6)
		}, Closed},
		{"a failed replica before its backoff has passed", func(x *fixture) {
			x.Faults.fail("write", errDisk)
			x.clock.boot += x.env.RetryFailed - 1
			x.followIn(6)
		}, Failed},
		{"a failed replica after it", func(x *fixture) {
			x.Faults.fail("write", errDisk)
			x.clock.boot += x.env.RetryFailed
			x.followIn(6)
		}, Following},
	})
}

func TestOnlyTheRegisteredProcessLeadsAnUnusedEpoch(t *testing.T) {
	observe := func(x *fixture) Role {
		x.update(ledBy(1, 6, 1, 2, 3))
		return x.lead.role
	}
	runAs := func(b id.BrokerID, epoch id.BrokerEpoch) func() (id.BrokerID, id.BrokerEpoch) {
		return func() (id.BrokerID, id.BrokerEpoch) { return b, epoch }
	}
	runScenariosFrom(t, newFollower, observe, []scenario[Role]{
		{"it is live", nothing, Leading},
		{"it is fenced", func(x *fixture) { x.fenceBroker(1, false) }, Idle},
		{"it has not registered yet", func(x *fixture) { x.env.Self = runAs(1, 0) }, Idle},
		{"another process has registered", func(x *fixture) {
			x.env.Self = runAs(x.env.Self())
			x.register(1, "second")
		}, Idle},
		{"its metadata does not have the registration yet", func(x *fixture) {
			x.env.Self = runAs(x.env.Self())
			x.state = state.New()
		}, Idle},
		{"its log has records of the epoch", func(x *fixture) { x.write(6, 5) }, Idle},
		{"it declined the epoch", func(x *fixture) { x.lead.decline(declinedElection{6, 2}) }, Idle},
		{"it declined an earlier one", func(x *fixture) {
			x.lead.declined = &declinedElection{epoch: 5, source: 2}
		}, Leading},
	})
}

func TestMovedReplicaAsksForANewEpochOnlyIfItLedThePresentOne(t *testing.T) {
	for _, c := range []struct {
		name     string
		leader   id.BrokerID
		finished id.LeaderEpoch
		want     bool
	}{
		{"it led this epoch", 1, 5, true},
		{"it was elected during the move", 1, 4, false},
		{"another broker leads", 2, 5, false},
	} {
		x := newFixture(t)
		x.lead.inherit(&leadership{finishedEpoch: c.finished}, x.changeRow(ledBy(c.leader, 5, 1, 2, 3)))
		if got := len(x.asked) > 0; got != c.want {
			t.Errorf("%s: asked for %q", c.name, x.asked)
		}
	}
}

func TestShutdownIsCleanOnlyIfEveryLogIsSynced(t *testing.T) {
	unsynced := func(t *testing.T) *fixture {
		x := newFollower(t)
		x.writeUnsynced(3, 6)
		return x
	}
	observe := func(x *fixture) bool {
		x.set.StopServing()
		synced := x.set.CloseLogs()
		x.set.Close(x.Replica, (*log.Log).Close)
		if synced && x.hasLogged("not closed cleanly") {
			x.t.Errorf("a clean shutdown logged %s", &x.logged)
		}
		x.losePower()
		if end := x.store.log.LogEnd(); synced && end != 6 {
			x.t.Errorf("the log ends at %d after a clean shutdown, want 6", end)
		}
		return synced
	}
	runScenariosFrom(t, unsynced, observe, []scenario[bool]{
		{"the sync succeeds", nothing, true},
		{"it fails", func(x *fixture) { x.failOn(vfs.OpSync, ".log") }, false},
		{"the log is not open", (*fixture).loseLog, false},
		{"the start after the previous shutdown has not finished", func(x *fixture) {
			x.set.CloseLogs()
			x.restart(func() {})
		}, true},
	})
}

func TestLogWithUnknownLossesIsNotTrusted(t *testing.T) {
	reopen := func(x *fixture, rolledBack bool) {
		x.clock.boot += x.env.RetryFailed
		x.reopenIfDue(x.Config(), rolledBack)
	}
	setup := func(t *testing.T) *fixture {
		x := newFixture(t)
		x.writeUnsynced(0, 4) // so that the log end checkpoint knows nothing of it
		x.loseLog()
		return x
	}
	runScenariosFrom(t, setup, func(x *fixture) id.Offset { return x.integrity.lostBelow }, []scenario[id.Offset]{
		{"an ordinary start", func(x *fixture) { reopen(x, false) }, 0},
		{"the disk was restored from a backup", func(x *fixture) { reopen(x, true) }, lostAll},
		{"a directory of unknown origin was set aside", func(x *fixture) {
			x.must(vfs.WriteFileAtomic(x.disk, x.metadataFile(), []byte("garbage")))
			reopen(x, false)
		}, lostAll},
		{"the directory is missing after a metadata recovery", func(x *fixture) {
			x.must(vfs.RemoveAll(x.disk, x.Path))
			x.changeRow(func(p *state.Partition) { p.MetadataLost = true })
			reopen(x, false)
		}, lostAll},
		{"the replica is new", func(x *fixture) {
			x.must(vfs.RemoveAll(x.disk, x.Path))
			reopen(x, false)
		}, 0},
	})
}

func TestRecoveryKeepsCorruptRecordsThatWereDurable(t *testing.T) {
	x := newFollower(t)
	x.flipBit(2)
	x.losePower()
	if end := x.store.log.LogEnd(); end != 4 {
		t.Errorf("the log ends at %d, want 4", end)
	}
}

func TestReplicaIsFencedOnlyByItsOwnTopic(t *testing.T) {
	other := id.TopicID{2}
	runScenarios(t, func(x *fixture) bool { return x.Meta.Deleted() }, []scenario[bool]{
		{"it is deleted", func(x *fixture) {
			x.set.MarkTopicDeleted(&state.Change{Topic: "t", TopicID: testTopic, Partition: 2})
		}, true},
		{"an earlier topic of its name is", func(x *fixture) {
			x.set.MarkTopicDeleted(&state.Change{Topic: "t", TopicID: other, Partition: 2})
			x.set.UpdateRow(x.state.View(), x.ID, other)
		}, false},
		{"a later topic has its name", func(x *fixture) {
			x.deleteTopic()
			x.createTopic("t", other, 1)
			x.set.UpdateRow(x.state.View(), x.ID, testTopic)
		}, true},
	})
}

func TestLookupRejectsAnotherTopicID(t *testing.T) {
	if _, err := newFixture(t).set.LookupID("t", id.TopicID{2}, 0); !errors.Is(err, errcode.ErrUnknownTopicID) {
		t.Errorf("got %v, want %v", err, errcode.ErrUnknownTopicID)
	}
}

func TestTickFailsAReplicaWhoseLogHasFailed(t *testing.T) {
	x := newLeader(t)
	x.failSync()
	x.set.Tick(x.clock.boot, nil)
	if x.lead.role != Failed {
		t.Errorf("the replica is %v, want it failed", x.lead.role)
	}
}

func TestUnsyncedRecordsAfterALossAreNotTakenForDurable(t *testing.T) {
	x := newFollower(t)
	x.restart(func() { x.must(vfs.RemoveAll(x.disk, x.Path)) })
	x.writeUnsynced(3, 4)
	x.flipBit(2) // a torn write
	x.losePower()
	if end := x.store.log.LogEnd(); end != 2 || x.integrity.lostBelow != 4 {
		t.Errorf("the log ends at %d with a loss below %d, want 2 and 4", end, x.integrity.lostBelow)
	}
}

func TestOnlyTheFirstLossOfACheckpointedLogIsMarked(t *testing.T) {
	observe := func(x *fixture) logdir.Span {
		x.must(x.store.checkpointLoss(1, 6))
		return x.checkpointed()
	}
	runScenarios(t, observe, []scenario[logdir.Span]{
		{"nothing is checkpointed", nothing, logdir.Span{}},
		{"less is", func(x *fixture) { x.write(3, 4) }, logdir.Span{Start: 1, End: 6, Lost: true}},
		{"more is", func(x *fixture) { x.write(3, 7) }, logdir.Span{Start: 1, End: 7, Lost: true}},
		{"a loss is", func(x *fixture) {
			x.write(3, 4)
			x.must(x.store.checkpointLoss(0, 4))
		}, logdir.Span{End: 4, Lost: true}},
	})
}

func TestReopenedLogNeitherRevivesDeletedRecordsNorOverstatesItsHighWatermark(t *testing.T) {
	type result struct {
		extent
		hw id.Offset
	}
	setup := func(t *testing.T) *fixture {
		x := newFollower(t)
		x.store.raiseHighWatermark(4)
		return x
	}
	observe := func(x *fixture) result { return result{x.extent(), x.store.hw} }
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"only the checkpoint has the deletion", func(x *fixture) {
			x.must(x.store.checkpointSpan(logdir.Span{Start: 2, End: 4}))
			x.losePower()
		}, result{extent{start: 2, end: 4}, 2}},
		{"the log is lost while the broker runs", func(x *fixture) {
			x.loseLog()
			x.must(vfs.RemoveAll(x.disk, x.Path))
			x.clock.boot += x.env.RetryFailed
			x.followIn(5)
		}, result{}},
	})
}

func TestNewDirectoryWithoutATopicIDIsNoLoss(t *testing.T) {
	x := newFixture(t)
	x.restart(func() {
		x.must(vfs.RemoveAll(x.disk, x.Path))
		x.must(x.disk.MkdirAll(x.Path))
		x.must(vfs.WriteFileAtomic(x.disk, x.metadataFile(), nil))
	})
	if x.lead.role != Idle || x.integrity.lostBelow != 0 || len(x.setAside) > 0 {
		t.Errorf("the replica is %v, lost records below %d, set aside %v", x.lead.role, x.integrity.lostBelow, x.setAside)
	}
}

func TestCorruptLogIsScannedAfterACleanShutdown(t *testing.T) {
	x := newFollower(t)
	x.Dir.Started()
	x.eraseHeader(2)
	x.integrity.found(2)
	x.set.StopServing()
	x.set.CloseLogs()
	x.restart(func() {})
	if x.integrity.corruptFrom != 2 {
		t.Errorf("got corruption from %d, want 2", x.integrity.corruptFrom)
	}
}

func TestClosingAnEarlierReplicaLeavesItsSuccessorOpen(t *testing.T) {
	x := newFixture(t)
	earlier := newReplica(x.shared, x.ID, id.TopicID{9}, x.Row(), x.Config(), x.Dir)
	x.set.Close(earlier, (*log.Log).Close)
	if x.set.Find(x.ID) != x.Replica {
		t.Error("the replica has left the set")
	}
}

func TestLookupFindsOnlyTheNamedReplica(t *testing.T) {
	x := newFixture(t)
	for _, c := range []struct {
		name      string
		topic     id.TopicID
		partition int32
		want      error
	}{
		{"t", testTopic, 0, nil},
		{"t", id.TopicID{}, 0, nil},
		{"", id.TopicID{2}, 0, errcode.ErrUnknownTopicID},
		{"t", testTopic, 1, errcode.ErrNotLeader},
		{"t", testTopic, 2, errcode.ErrUnknownTopicOrPartition},
	} {
		r, err := x.set.LookupID(c.name, c.topic, c.partition)
		if sentinel(err) != c.want || (r == x.Replica) != (c.want == nil) {
			t.Errorf("%+v: got %v and %v", c, r, err)
		}
	}
}

func TestRowIsReplacedOnlyByANewerOne(t *testing.T) {
	x := newLeader(t)
	row := x.Row()
	x.Meta.updateRow(&state.Partition{Epoch: row.Epoch - 1})
	x.Meta.updateRow(&state.Partition{Epoch: row.Epoch})
	if x.Row() != row {
		t.Errorf("got %+v, want %+v", x.Row(), row)
	}
}

func TestFirstLeaderOfAPartitionComparesNoLogs(t *testing.T) {
	x := newFixture(t)
	x.integrity.opened(0)
	x.update(ledBy(1, 0, 1, 2, 3))
	if err := x.lead.leads(0); err != nil {
		t.Error(err)
	}
}

func TestOpenedReplicaIsFencedByADeletionThatItMissed(t *testing.T) {
	x := newFollower(t)
	x.restart(x.deleteTopic)
	if !x.Meta.Deleted() {
		t.Error("the replica is not fenced")
	}
}

func TestUpdateAppliesTheRowAndTheConfiguration(t *testing.T) {
	x := newFollower(t)
	row := *x.Row()
	row.Epoch++
	ledBy(1, 6, 1, 2)(&row)
	conf := *x.Config()
	conf.MinISR = 3
	x.Update(x.state.View(), &row, &conf, false)
	if err := x.produceOne(-1); err != errcode.ErrNotEnoughReplicas {
		t.Errorf("got %v, want %v", err, errcode.ErrNotEnoughReplicas)
	}
}

func TestRefusedEpochIsNeverLed(t *testing.T) {
	x := newFollower(t)
	x.Faults.fail("write", errDisk)
	x.update(ledBy(1, 6, 1, 2, 3)) // it resigns, and its successor does not wait for its lease
	x.clock.boot += x.env.RetryFailed
	x.update(ledBy(1, 6, 1, 2, 3))
	if x.lead.role != Idle {
		t.Errorf("the replica is %v, want it idle", x.lead.role)
	}
}

func TestStaleRowDoesNotEndTheWaitForALeader(t *testing.T) {
	x := newFollower(t)
	stale := x.Row()
	x.update(ledBy(id.NoBroker, 6, 2))
	x.Update(x.state.View(), stale, x.Config(), false)
	if x.lead.role != Idle {
		t.Errorf("the replica is %v, want it idle", x.lead.role)
	}
}

func TestCheckpointResumesAfterATruncation(t *testing.T) {
	x := newFollower(t)
	x.must(x.truncateLog(x.store.log, 2, expendable))
	x.write(5, 6)
	if got, want := x.checkpointed(), (logdir.Span{End: 6}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestFailedRebuildKeepsTheLogAndItsCheckpoint(t *testing.T) {
	for _, keep := range []bool{false, true} {
		x := newFollower(t)
		x.leaveISR()
		_ = x.Repair.requestRebuild(&rebuild{keep: keep}) // it always returns errRebuild
		x.failOn(vfs.OpRename, "t-0")
		reopen := x.set.RebuildIfRequested(x.Replica, x.Row(), func(id.TopicPartition) {})
		if !reopen || x.lead.role != Closed || len(x.setAside) > 0 || x.checkpointed().End != 4 {
			t.Errorf("keep = %v: reopen = %v, the replica is %v, set aside %v, checkpoint %v",
				keep, reopen, x.lead.role, x.setAside, x.checkpointed())
		}
	}
}
