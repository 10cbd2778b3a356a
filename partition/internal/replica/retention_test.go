package replica

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/archive/tier"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/setting"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestLeaderDeletesOnlyWhatItsElectableFollowersHaveDeleted(t *testing.T) {
	deletedBy := func(brokers ...id.BrokerID) func(*fixture) {
		return func(x *fixture) {
			x.must(x.RaiseLogStart(3, "test"))
			for _, b := range brokers {
				pos := x.positionAt(4)
				pos.LogStart = 3
				x.fetchedBy(b, pos)
			}
		}
	}
	observe := func(x *fixture) id.Offset {
		x.must(x.deleteAgreed())
		return x.store.log.LogStart()
	}
	runScenariosFrom(t, newLeaderWithRecords, observe, []scenario[id.Offset]{
		{"one of two has", deletedBy(2), 0},
		{"both have", deletedBy(2, 3), 3},
		{"the leader is deposed", func(x *fixture) {
			deletedBy(2, 3)(x)
			x.fenceWith(ledBy(2, 6, 1, 2, 3))
		}, 0},
	})
}

func TestDeleteRecordsStopsAtTheHighWatermark(t *testing.T) {
	for offset, want := range map[id.Offset]id.Offset{-2: 0, -1: 4, 4: 4, 5: 0} {
		x := newLeaderWithRecords(t)
		x.write(5, 6)
		_, err := x.DeleteBelow(t.Context(), offset)
		if got := x.LogStartTarget(); got != want || (err == nil) != (want > 0) {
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
		{"a corrupt log", func(x *fixture) { x.repair.found(1) }, false},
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
		upTo, _ := x.BackedUp(x.store.log, 4)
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
		_, err := x.DeleteBelow(x.t.Context(), 2)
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
