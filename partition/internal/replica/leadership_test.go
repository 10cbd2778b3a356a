package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const testLagMax = 10 * time.Second

type manualClock struct {
	clock.System
	boot time.Duration
}

func (c *manualClock) Boot() time.Duration { return c.boot }

// recordedTasks describes what leadership asks of the controller, and carries out nothing.
type recordedTasks []string

func (r *recordedTasks) propose(_ id.LeaderEpoch, c *isrChange) {
	*r = append(*r, fmt.Sprint("propose ", c.isr))
}

func (r *recordedTasks) resign(epoch id.LeaderEpoch, heir id.BrokerID) {
	*r = append(*r, fmt.Sprint("resign from ", epoch, " to ", heir))
}

func (r *recordedTasks) recordLoss(_ *prerequisite, _ id.LeaderEpoch, lost adminapi.OffsetRange) {
	*r = append(*r, fmt.Sprint("record loss to ", lost.Last))
}

func (r *recordedTasks) lowerOffsets(_ *prerequisite, _ id.LeaderEpoch, end id.Offset) {
	*r = append(*r, fmt.Sprint("lower offsets to ", end))
}

// leadershipTest is the leadership of broker 1 of three live ones, without a Replica. Its log is
// empty and complete, and it holds the broker lease.
type leadershipTest struct {
	leadership
	clock  manualClock
	asked  recordedTasks
	leased bool
}

func newLeadershipTest(t *testing.T) *leadershipTest {
	s := state.New()
	apply := func(c *statepb.Command) {
		c.Version = state.CommandVersion
		data, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{c}})
		if err != nil {
			t.Fatal(err)
		}
		s.Apply(s.View().Index()+1, 1, data)
	}
	apply(&statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}})
	for b := int32(1); b <= 3; b++ {
		apply(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
			DirectoryId: fmt.Sprint("d", b), Nonce: "n", WantedId: b, MinLevel: 1, MaxLevel: state.MinServedLevel, Endpoints: []*statepb.Endpoint{{Listener: "L", Host: "h", Port: b}}}}})
	}
	x := &leadershipTest{clock: manualClock{boot: time.Hour}, leased: true}
	e := &env.Env{Clock: &x.clock, Log: slog.New(slog.DiscardHandler), InitialView: s.View, ReplicaLagMax: testLagMax, FS: vfs.NewMem(nil)}
	e.Self = func() (id.BrokerID, id.BrokerEpoch) { return 1, e.BrokerEpoch(1) }
	e.Lease = func() (l lease.Lease) {
		if x.leased {
			l.Answered(x.clock.boot)
		}
		return l
	}
	l, _, err := log.Open(e.FS, "data/t-0", log.Config{}, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	deps := leadershipDeps{meta: new(Metadata), logStart: new(logStart), integrity: new(newIntegrity()), watch: &wakeups{activate: func() {}}, tasks: &x.asked}
	deps.meta.init(e, id.TopicPartition{Topic: "t"}, id.TopicID{1}, &state.Partition{Leader: id.NoBroker, Epoch: -1}, &TopicConfig{MinISR: 2})
	deps.store = &storage{watch: deps.watch, syncer: newSyncer(e, nil), dir: logdir.NewSet(e, []string{"data"}).All[0]}
	deps.store.opened(l)
	deps.integrity.markComplete()
	x.leadership = newLeadership(&shared{env: e, lag: newLagClock(x.clock.boot, time.Hour), host: Host{AbortHanging: func(id.TopicPartition) {}}}, deps)
	return x
}

// commit fences the replica with the next row.
func (x *leadershipTest) commit(leader id.BrokerID, epoch id.LeaderEpoch, isr ...id.BrokerID) *state.Partition {
	row := &state.Partition{Replicas: []id.BrokerID{1, 2, 3}, ISR: isr, Leader: leader, LeaderEpoch: epoch, Epoch: x.meta.Row().Epoch + 1}
	x.meta.updateRow(row)
	return row
}

// elect makes broker 1 the leader with a full ISR, if it may lead.
func (x *leadershipTest) elect(epoch id.LeaderEpoch) {
	row := x.commit(1, epoch, 1, 2, 3)
	if self, selfEpoch := x.env.Self(); x.mayLead(x.env.View(), row, self, selfEpoch) {
		x.beginLeading(x.env.View(), row, false, x.clock.boot)
	}
}

// fetch records fetches of followers whose logs end at end, in leader epoch 0 unless they are empty.
func (x *leadershipTest) fetch(end id.Offset, followers ...id.BrokerID) {
	for _, b := range followers {
		f := FollowerFetch{From: lease.Member{Broker: b, Epoch: x.env.BrokerEpoch(b)}, Sent: x.clock.boot}
		pos := replication.Position{Epoch: x.epoch, Offset: end, LastEpoch: id.LeaderEpoch(min(end, 1) - 1)}
		if err := x.recordFetch(&f, &pos, x.clock.boot); err != nil {
			panic(err)
		}
	}
}

// dropBroker3 lets broker 3 lag until the leader proposes an ISR without it.
func (x *leadershipTest) dropBroker3() {
	x.elect(1)
	x.clock.boot += testLagMax + 1
	x.fetch(0, 2)
	x.considerISR(x.clock.boot)
}

func TestLeadership(t *testing.T) {
	electCorrupt := func(x *leadershipTest) {
		x.elect(1)
		x.integrity.found(0)
		x.successorChosen(1, 2)
	}
	electReopened := func(x *leadershipTest, lostBelow id.Offset) {
		x.integrity.opened(lostBelow)
		x.elect(1)
	}
	for _, c := range []struct {
		name  string
		steps func(*leadershipTest)
		role  Role
		read  error // what a consumer gets
		asked []string
	}{
		{"a complete log serves at once", func(x *leadershipTest) { x.elect(1) }, Leading, nil, nil},
		{"a newer row fences the leader before its role changes", func(x *leadershipTest) {
			x.elect(1)
			x.commit(2, 2, 1, 2, 3)
		}, Leading, errcode.ErrNotLeader, nil},
		{"a deleted partition is unknown", func(x *leadershipTest) {
			x.elect(1)
			x.meta.updateRow(deletedRow)
			x.commit(1, 1, 1)
		}, Leading, errcode.ErrUnknownTopicOrPartition, nil},
		{"nothing is served without a lease", func(x *leadershipTest) { x.elect(1); x.leased = false }, Leading, errcode.ErrNotLeader, nil},
		{"an epoch is not led twice, and is given up once", func(x *leadershipTest) {
			x.elect(1)
			x.leave(Idle, errcode.ErrNotLeader)
			x.elect(1)
			x.elect(1)
		}, Idle, errcode.ErrNotLeader, []string{"resign from 1 to -1"}},
		{"a later epoch is led", func(x *leadershipTest) { x.elect(1); x.leave(Idle, errcode.ErrNotLeader); x.elect(2) }, Leading, nil, nil},
		{"a moved replica asks for a new epoch", func(x *leadershipTest) {
			x.inherit(&leadership{finishedEpoch: 1}, x.commit(1, 1, 1, 2, 3))
			x.elect(1)
		}, Idle, errcode.ErrNotLeader, []string{"resign from 1 to 1"}},

		{"a reopened log waits for the comparison", func(x *leadershipTest) { electReopened(x, 0) }, Leading, errcode.ErrNotLeader, nil},
		{"it serves once a member has no more", func(x *leadershipTest) { electReopened(x, 0); x.fetch(0, 2) }, Leading, nil, nil},
		{"it yields to a longer log", func(x *leadershipTest) {
			electReopened(x, 0)
			x.fetch(5, 2, 3)
		}, Leading, errcode.ErrNotLeader, []string{"resign from 1 to 2"}},

		{"one ISR change is pending at a time", func(x *leadershipTest) {
			x.dropBroker3()
			x.considerISR(x.clock.boot)
		}, Leading, nil, []string{"propose [1 2]"}},
		{"a rejected change is not repeated at once", func(x *leadershipTest) {
			x.dropBroker3()
			x.settleISR(x.isr.pending, false)
			x.considerISR(x.clock.boot)
		}, Leading, nil, []string{"propose [1 2]"}},
		{"it is repeated after the backoff", func(x *leadershipTest) {
			x.dropBroker3()
			x.settleISR(x.isr.pending, false)
			x.considerISR(x.clock.boot + env.RetryBackoff)
		}, Leading, nil, []string{"propose [1 2]", "propose [1 2]"}},
		{"a committed change makes way for the next", func(x *leadershipTest) {
			x.dropBroker3()
			x.adopt(x.commit(1, 1, 1, 2))
			x.fetch(0, 3)
		}, Leading, nil, []string{"propose [1 2]", "propose [1 2 3]"}},

		{"a corrupt leader stops serving once it has a successor", func(x *leadershipTest) {
			electCorrupt(x)
			x.reviewResignation(x.meta.Row(), 1, id.NoBroker)
		}, Leading, errcode.ErrNotLeader, nil},
		{"it resumes if it has none", func(x *leadershipTest) { electCorrupt(x); x.successorChosen(1, id.NoBroker) }, Leading, nil, nil},
		{"it resumes if the corruption is gone", func(x *leadershipTest) {
			electCorrupt(x)
			x.integrity.clearCorruption()
			x.reviewResignation(x.meta.Row(), 1, id.NoBroker)
		}, Leading, nil, nil},
		{"a resignation does not reach into the next epoch", func(x *leadershipTest) {
			electCorrupt(x)
			x.elect(2)
			x.successorChosen(1, 2)
		}, Leading, nil, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			x := newLeadershipTest(t)
			c.steps(x)
			read := x.leads(-1)
			if read == nil {
				_, read = x.visible(x.store.hw, x.env.Clock.Boot())
			}
			if x.role != c.role || !errors.Is(read, c.read) || !slices.Equal(x.asked, c.asked) {
				t.Errorf("got %v, read error %v, tasks %q; want %v, %v, %q", x.role, read, x.asked, c.role, c.read, c.asked)
			}
		})
	}
}

func TestLeavingTheRoleEndsTheTenure(t *testing.T) {
	for _, next := range []Role{Idle, Following, Failed, Closed} {
		x := newLeadershipTest(t)
		x.dropBroker3()
		x.logStart.raise(5, "test")
		write := NewAcks(x.env, 1, -1).add(0, new(Replica), 1)
		x.await(1, write)
		if write.settled || x.stoppedAt(1) {
			t.Fatal("the write is settled, or the epoch over, before the role ends")
		}
		x.leave(next, errcode.ErrStopped)
		if write.err != errcode.ErrStopped || !x.stoppedAt(1) || x.isr.pending != nil || x.followers.progress != nil || x.logStart.target != 0 {
			t.Errorf("%v: write error %v, stopped %v, pending change %v, followers %v, deletion up to %d",
				next, write.err, x.stoppedAt(1), x.isr.pending, x.followers.progress, x.logStart.target)
		}
	}
}
