package replica

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestLeaderDeletesOnlyWhatItsElectableFollowersHaveDeleted(t *testing.T) {
	deletedBy := func(brokers ...id.BrokerID) func(*fixture) {
		return func(x *fixture) {
			x.must(x.Retention.RaiseLogStart(3, "test"))
			for _, b := range brokers {
				pos := x.positionAt(4)
				pos.LogStart = 3
				x.fetchedBy(b, pos)
			}
		}
	}
	observe := func(x *fixture) id.Offset {
		x.must(x.Retention.deleteAgreed())
		return x.store.log.LogStart()
	}
	runScenariosFrom(t, newLeaderWithRecords, observe, []scenario[id.Offset]{
		{"one of two has", deletedBy(2), 0},
		{"both have", deletedBy(2, 3), 3},
		{"the leader is deposed", func(x *fixture) {
			deletedBy(2, 3)(x)
			x.changeRow(ledBy(2, 6, 1, 2, 3))
		}, 0},
	})
}

func TestDeleteRecordsStopsAtTheHighWatermark(t *testing.T) {
	for offset, want := range map[id.Offset]id.Offset{-2: 0, -1: 4, 4: 4, 5: 0} {
		x := newLeaderWithRecords(t)
		x.write(5, 6)
		_, err := x.Retention.DeleteBelow(t.Context(), offset)
		if got := x.Retention.Target(); got != want || (err == nil) != (want > 0) {
			t.Errorf("offset %d: got the target %d and %v, want %d", offset, got, err, want)
		}
	}
}

func TestDeleteDelayEndsWhenSpaceIsShort(t *testing.T) {
	for freeBytes, want := range map[int64]bool{5 << 30: true, 2 * logdir.ReservedBytes: false} {
		synctest.Test(t, func(t *testing.T) {
			x := newFollower(t)
			x.freeBytes = freeBytes
			x.configure(func(conf *TopicConfig) {
				conf.DeleteDelay = time.Hour
				conf.Log.KeepsDeleted = true
			})
			x.startBackground()
			x.must(x.store.advanceStart(x.store.log, 4))
			synctest.Wait()
			names, err := x.disk.ReadDir(x.Path)
			x.must(err)
			kept := slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, ".deleted") })
			if kept != want {
				t.Errorf("with %d free bytes, the files are %v", freeBytes, names)
			}
			time.Sleep(time.Hour)
			x.env.Wait()
		})
	}
}

func TestOnlyASoundLogIsCompacted(t *testing.T) {
	observe := func(x *fixture) bool {
		l, _ := x.Compactable()
		return l != nil
	}
	runScenariosFrom(t, newFollower, observe, []scenario[bool]{
		{"a follower", nothing, true},
		{"a leader", func(x *fixture) { x.leadIn(6) }, true},
		{"a corrupt log", func(x *fixture) { x.integrity.found(1) }, false},
		{"a leader that compares logs", func(x *fixture) { x.compareIn(6, 0) }, false},
	})
}

func TestCompactionWaitsOnlyForABackupOfItsTopic(t *testing.T) {
	setMode := func(x *fixture, mode statepb.BackupMode) {
		backup := x.state.View().Backup()
		backup.Mode = mode
		x.apply(&statepb.Command_SetBackupState{SetBackupState: &statepb.SetBackupState{State: backup}})
	}
	setup := func(t *testing.T) *fixture {
		x := newFollower(t)
		x.env.Remote = struct{ tier.Remote }{}
		setMode(x, statepb.BackupMode_BACKUP_ACTIVE)
		return x
	}
	observe := func(x *fixture) id.Offset {
		upTo, _ := x.Backup.CompactionLimit(x.store.log, 4)
		return upTo
	}
	runScenariosFrom(t, setup, observe, []scenario[id.Offset]{
		{"the topic is backed up", nothing, 0},
		{"there is no object store", func(x *fixture) { x.env.Remote = nil }, 4},
		{"the backup is not active", func(x *fixture) { setMode(x, 0) }, 4},
		{"the topic is excluded", func(x *fixture) { x.setTopicConfig(setting.BackupEnable.Name, "false") }, 4},
		{"the topic is internal", func(x *fixture) {
			internal := id.TopicPartition{Topic: state.OffsetsTopic}
			x.Replica = x.set.Open(internal, testTopic, x.Row(), x.Config(), x.Dir, false)
			x.write(3, 4)
		}, 4},
	})
}

func TestDeleteRecordsRespectsTheTopicsPolicy(t *testing.T) {
	policy := func(deletes bool) func(*fixture) {
		return func(x *fixture) {
			x.configure(func(conf *TopicConfig) {
				conf.Compacts = true
				conf.Deletes = deletes
			})
		}
	}
	observe := func(x *fixture) error {
		_, err := x.Retention.DeleteBelow(x.t.Context(), 2)
		return sentinel(err)
	}
	runScenariosFrom(t, newLeaderWithRecords, observe, []scenario[error]{
		{"compact", policy(false), errcode.ErrPolicyViolation},
		{"compact and delete", policy(true), nil},
		{"mirrored", (*fixture).mirror, errcode.ErrPolicyViolation},
	})
}

func TestLeaderKeepsTombstonesForItsFollowers(t *testing.T) {
	x := newLeaderWithRecords(t)
	x.write(5, 6)
	if _, deletesTo := x.BeginCompaction(); deletesTo != 4 {
		t.Errorf("tombstones may be removed up to %d, want 4", deletesTo)
	}
}

// deletedBelow records fetches of followers that have the whole log, and have deleted up to an offset.
func (x *fixture) deletedBelow(start id.Offset, brokers ...id.BrokerID) {
	for _, b := range brokers {
		pos := x.positionAt(x.store.log.LogEnd())
		pos.LogStart = start
		x.fetchedBy(b, pos)
	}
}

func TestDeletionFinishesOnceItsLastObstacleIsGone(t *testing.T) {
	type result struct {
		start, agreed, lowWatermark id.Offset
		pending                     bool
	}
	var started bool
	setup := func(t *testing.T) *fixture {
		x := newLeaderWithRecords(t)
		started = false
		x.lead.startDeletion = func() { started = true }
		x.must(x.Retention.RaiseLogStart(3, "test"))
		x.deletedBelow(3, 2)
		return x
	}
	observe := func(x *fixture) result {
		if started {
			x.must(x.Retention.deleteAgreed())
		}
		low, err := x.Retention.LowWatermark()
		x.must(err)
		out := replication.NewResponse(x.Key())
		_, err = x.ReadForFollower(x.fetchFrom(2), x.positionAt(4), &out, 1<<20, true, new(time.Duration))
		x.must(err)
		return result{x.store.log.LogStart(), x.logStart.agreed, low, out.StartPending}
	}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"a member has not deleted", nothing, result{pending: true}},
		{"it has deleted a part", func(x *fixture) { x.deletedBelow(1, 3) }, result{1, 1, 1, true}},
		{"it has deleted everything", func(x *fixture) { x.deletedBelow(3, 3) }, result{3, 3, 3, false}},
		{"the members have deleted more", func(x *fixture) { x.deletedBelow(4, 2, 3) }, result{3, 3, 3, false}},
		{"it has left the ISR", func(x *fixture) { x.update(ledBy(1, 5, 1, 2)) }, result{3, 3, 0, false}},
	})
}

func TestFailedDeletionIsReturnedAndNotAgreed(t *testing.T) {
	x := newLeaderWithRecords(t)
	x.deletedBelow(3, 2, 3)
	x.failOn(vfs.OpCreate, "barnabas.checkpoint")
	err := x.Retention.RaiseLogStart(3, "test")
	if sentinel(err) != errcode.ErrStorage || x.logStart.agreed != 0 {
		t.Errorf("got %v and the agreed log start offset %d", err, x.logStart.agreed)
	}
}

func TestOnlyAServingLeaderAcceptsDeleteRecords(t *testing.T) {
	type result struct {
		err, lowWatermarkErr error
		target               id.Offset
	}
	observe := func(x *fixture) result {
		_, err := x.Retention.DeleteBelow(x.t.Context(), 2)
		_, lowWatermarkErr := x.Retention.LowWatermark()
		return result{sentinel(err), sentinel(lowWatermarkErr), x.Retention.Target()}
	}
	runScenariosFrom(t, newLeaderWithRecords, observe, []scenario[result]{
		{"it serves", nothing, result{target: 2}},
		{"the cleanup policy is empty", func(x *fixture) {
			x.configure(func(conf *TopicConfig) { conf.Deletes = false })
		}, result{target: 2}},
		{"it has no lease", func(x *fixture) { x.leased = false }, result{err: errcode.ErrNotLeader}},
		{"it is deposed before retention runs", func(x *fixture) {
			x.changeRow(ledBy(2, 6, 1, 2, 3))
			x.must(x.Retention.RaiseLogStart(3, "test"))
		}, result{errcode.ErrNotLeader, errcode.ErrNotLeader, 0}},
	})
}

func TestNewLeaderWithholdsItsLogStartFromProducersUntilItIsAgreed(t *testing.T) {
	x := newFollower(t)
	x.must(x.store.log.Retention().SetLogStart(1, 0))
	x.update(ledBy(1, 6, 1, 2, 3))
	before := x.LogStartForProducer(false)
	x.deletedBelow(1, 2, 3)
	if after := x.LogStartForProducer(false); before != -1 || after != 1 {
		t.Errorf("got %d before the agreement and %d after it, want -1 and 1", before, after)
	}
}

func TestCompactionStopsAtWhatMayBeTruncated(t *testing.T) {
	checkpoint := func(stable int64) func(*fixture) {
		return func(x *fixture) {
			x.mirror()
			partitions := []*statepb.CheckpointPartition{{End: 4, Stable: stable}, {}}
			topics := []*statepb.CheckpointTopic{{Name: "t", TopicId: testTopic[:], Partitions: partitions}}
			x.apply(&statepb.Command_SetMirrorCheckpoint{SetMirrorCheckpoint: &statepb.SetMirrorCheckpoint{
				Mirror: "m", Checkpoint: &statepb.MirrorCheckpoint{Topics: topics},
			}})
		}
	}
	observe := func(x *fixture) id.Offset {
		x.store.raiseHighWatermark(3)
		_, upTo := x.Compactable()
		return upTo
	}
	runScenariosFrom(t, newFollower, observe, []scenario[id.Offset]{
		{"the high watermark", nothing, 3},
		{"a mirror's checkpoint below it", checkpoint(2), 2},
		{"a mirror's checkpoint above it", checkpoint(4), 3},
	})
}

func TestMirrorRewindLowersEverythingThatDependsOnTheLog(t *testing.T) {
	type result struct {
		extent
		hw, agreed   id.Offset
		checkpointed logdir.Span
	}
	for to, want := range map[id.Offset]result{
		3: {extent{2, 3, false}, 3, 2, logdir.Span{Start: 2, End: 3}},
		1: {extent{1, 1, false}, 1, 1, logdir.Span{Start: 1, End: 1}},
	} {
		x := newMirrorLeader(t)
		x.deletedBelow(2, 2, 3)
		x.must(x.Retention.RaiseLogStart(2, "test"))
		x.must(x.Mirror.Rewind(5, to))
		if got := (result{x.extent(), x.store.hw, x.logStart.agreed, x.checkpointed()}); got != want {
			t.Errorf("to offset %d: got %+v, want %+v", to, got, want)
		}
	}
}

func TestMirrorReturnsItsDiskErrors(t *testing.T) {
	observe := func(x *fixture) [2]error {
		return [2]error{sentinel(x.Mirror.Append(5, x.batches(3, 4, 5))), sentinel(x.Mirror.Rewind(5, 2))}
	}
	runScenariosFrom(t, newMirrorLeader, observe, []scenario[[2]error]{
		{"the disk is full", func(x *fixture) { x.freeBytes = 1 }, [2]error{errcode.ErrStorage, nil}},
		{"the write fails", func(x *fixture) { x.failOn(vfs.OpWriteAt, ".log") }, [2]error{errcode.ErrStorage, nil}},
		{"the checkpoint cannot be lowered", func(x *fixture) {
			x.failOn(vfs.OpSync, logdir.EndsFile)
		}, [2]error{nil, errcode.ErrStorage}},
	})
}

func TestFollowerExposesOnlyAnAgreedLogStart(t *testing.T) {
	for pending, want := range map[bool]id.Offset{false: 2, true: 0} {
		x := newFollower(t)
		x.must(x.receive(func(res *replication.Response) {
			res.HighWatermark = 4
			res.LogStart = 2
			res.StartPending = pending
		}))
		s, err := x.BeginFetch(5, true, x.clock.boot)
		x.must(err)
		_, err = s.Confirm(x.clock.boot)
		if s.AgreedStart != want || err != nil {
			t.Errorf("pending = %v: got %d and %v, want %d", pending, s.AgreedStart, err, want)
		}
	}
}

func TestCorruptionIsForgottenOnlyWithItsSegment(t *testing.T) {
	for start, want := range map[id.Offset]bool{3: true, 4: false} {
		x := newFollower(t)
		x.findCorruptionAt(1)
		x.must(x.receive(func(res *replication.Response) { res.LogStart = start }))
		if got := x.integrity.corrupt(); got != want {
			t.Errorf("with the log start offset %d, corrupt = %v", start, got)
		}
	}
}

func TestDeleteRecordsAtOffsetZeroDeletesNothing(t *testing.T) {
	x := newLeaderWithRecords(t)
	to, err := x.Retention.DeleteBelow(t.Context(), 0)
	if to != 0 || err != nil {
		t.Errorf("got %d and %v", to, err)
	}
}
