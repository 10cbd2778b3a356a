package replica

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestReplicaFetchesOnlyFromAnotherLeader(t *testing.T) {
	type result struct {
		role Role
		from string
	}
	var fetchers *fetchedLeader
	setup := func(t *testing.T) *fixture {
		x := newFixture(t)
		fetchers = new(fetchedLeader)
		x.host.Fetchers = fetchers
		x.followIn(5)
		return x
	}
	failed := func(leader id.BrokerID) func(*fixture) {
		return func(x *fixture) {
			x.Faults.fail("write", errDisk)
			x.update(ledBy(leader, 6, 1, 2, 3))
		}
	}
	observe := func(x *fixture) result { return result{x.lead.role, fmt.Sprint(fetchers.brokers)} }
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"a follower", nothing, result{Following, "[2]"}},
		{"a leader", func(x *fixture) { x.leadIn(6) }, result{Leading, "[]"}},
		{"there is no leader", func(x *fixture) { x.update(ledBy(id.NoBroker, 6, 2)) }, result{Idle, "[]"}},
		{"the metadata names a leader of the same epoch", func(x *fixture) {
			x.update(ledBy(id.NoBroker, 6, 2))
			x.followIn(6)
		}, result{Following, "[2]"}},
		{"it names another leader of the epoch that this replica leads", func(x *fixture) {
			x.leadIn(6)
			x.followIn(6)
		}, result{Following, "[2]"}},
		{"a failed replica asks the new leader to remove it", failed(3), result{Failed, "[3]"}},
		{"unless there is none", failed(id.NoBroker), result{Failed, "[]"}},
		{"or it is elected itself", failed(1), result{Failed, "[]"}},
		{"an error does not revive a closed replica", func(x *fixture) {
			x.set.Close(x.Replica, (*log.Log).Close)
			x.Faults.fail("write", errDisk)
		}, result{Closed, "[]"}},
	})
}

func TestFailedReplicaResignsWhenItIsElected(t *testing.T) {
	x := newFollower(t)
	x.Faults.fail("write", errDisk)
	x.update(ledBy(1, 6, 1, 2, 3))
	if want := (recordedTasks{"resign from 6 to -1"}); !slices.Equal(x.asked, want) {
		t.Errorf("got %q, want %q", x.asked, want)
	}
}

func TestReplicaDoesNotLeadIfItsLogCannotBeginTheEpoch(t *testing.T) {
	x := newFollower(t)
	x.failSync()
	x.update(ledBy(1, 6, 1, 2, 3))
	if x.lead.role != Failed {
		t.Errorf("the replica is %v, want it failed", x.lead.role)
	}
}

func TestFailedReplicaIsReopenedAfterTheBackoffOfItsFirstError(t *testing.T) {
	x := newFollower(t)
	reopens := 0
	x.host.Reconcile = func(id.TopicPartition) { reopens++ }
	x.set.Tick(x.clock.boot, nil)
	x.Faults.fail("write", errDisk)
	x.clock.boot += x.env.RetryFailed - 1
	x.Faults.fail("sync", errDisk)
	x.set.Tick(x.clock.boot, nil)
	early := reopens
	x.set.Tick(x.clock.boot+1, nil)
	if early != 0 || reopens != 1 {
		t.Errorf("got %d requests before the backoff has passed and %d in all, want 0 and 1", early, reopens)
	}
}

func TestDiskErrorsMakeALogUnusableOrUnwritable(t *testing.T) {
	type result struct{ healthy, cannotWrite bool }
	observe := func(x *fixture) result { return result{x.HealthyLog() != nil, x.Faults.CannotWrite()} }
	runScenariosFrom(t, newFollower, observe, []scenario[result]{
		{"none", nothing, result{healthy: true}},
		{"a full disk rejects a write", func(x *fixture) { x.Faults.recordWriteError(syscall.ENOSPC) }, result{true, true}},
		{"a full disk fails the log", func(x *fixture) { x.Faults.fail("sync", syscall.ENOSPC) }, result{false, true}},
		{"its directory is offline", func(x *fixture) { x.set.FailDir(x.Dir, logdir.ErrOffline) }, result{}},
		{"another directory is", func(x *fixture) {
			x.set.FailDir(new(logdir.Dir), logdir.ErrOffline)
		}, result{healthy: true}},
		{"the replica is closed", func(x *fixture) { x.set.StopServing() }, result{}},
	})
}

func TestOnlyASuccessfulWriteEndsAWriteError(t *testing.T) {
	writes := map[string]func(*fixture) error{
		"follower": func(x *fixture) error {
			return x.receive(func(res *replication.Response) { res.Records = x.batches(3, 4, 5) })
		},
		"leader": func(x *fixture) error {
			x.leadIn(6)
			return x.produceOne(1)
		},
		"mirror": func(x *fixture) error {
			x.mirror()
			x.leadIn(6)
			return x.Mirror.Append(6, x.batches(3, 4, 5))
		},
	}
	for name, write := range writes {
		x := newFollower(t)
		x.Faults.recordWriteError(errDisk)
		x.must(write(x))
		if x.Faults.CannotWrite() {
			t.Errorf("%s: the error has outlasted the write", name)
		}
	}
}

func TestReplicaFailsIfItsDirectoryCannotBeOpened(t *testing.T) {
	for name, prepare := range map[string]func(*fixture){
		"its owner is unreadable": func(x *fixture) { x.failOn(vfs.OpOpen, "partition.metadata") },
		"its segment is":          func(x *fixture) { x.failOn(vfs.OpReadAt, ".log") },
		"another topic's directory cannot be set aside": func(x *fixture) {
			x.must(x.dirs.Ends.Remove(func(state.TopicIDPartition) bool { return true }))
			x.must(log.WriteMetadata(x.disk, x.Path, id.TopicID{2}))
			x.failOn(vfs.OpRename, "t-0")
		},
	} {
		x := newFollower(t)
		x.set.Close(x.Replica, (*log.Log).Close)
		prepare(x)
		r := x.set.Open(x.ID, x.TopicID, x.Row(), x.Config(), x.Dir, false)
		if st := r.Status(); st.Role != Failed || !errors.Is(st.Problem, errDisk) || len(x.setAside) > 0 {
			t.Errorf("%s: the replica is %v with %v, and set aside %v", name, st.Role, st.Problem, x.setAside)
		}
		x.fault = nil
		x.clock.boot += x.env.RetryFailed
		r.reopenIfDue(x.Config(), false)
		if st := r.Status(); st.Role != Idle || st.Problem != nil {
			t.Errorf("%s: the reopened replica is %v with the problem %v", name, st.Role, st.Problem)
		}
	}
}
