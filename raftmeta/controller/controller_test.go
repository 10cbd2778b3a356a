package controller

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// fixture drives a State and the Controller of one term on a manual clock.
type fixture struct {
	t     interface{ Fatalf(string, ...any) }
	st    *state.State
	v     *state.View
	index uint64
	now   time.Duration
	last  time.Duration // time of the last entry
	c     *Controller
	epoch map[id.BrokerID]id.BrokerEpoch
}

const second = time.Second

func newFixture(t interface{ Fatalf(string, ...any) }, brokers int) *fixture {
	f := &fixture{t: t, st: state.New(), now: 1000 * second, last: 1000 * second, epoch: map[id.BrokerID]id.BrokerEpoch{}}
	f.apply(&statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}})
	f.apply(&statepb.Command{Body: &statepb.Command_TermStarted{TermStarted: &statepb.TermStarted{Broker: 1}}})
	for b := 1; b <= brokers; b++ {
		f.register(id.BrokerID(b), "first")
	}
	return f
}

func (f *fixture) apply(c *statepb.Command) *statepb.Result {
	c.Version, c.Level = state.CommandVersion, 1
	data, err := proto.Marshal(&statepb.Entry{ClockStepMs: uint64((f.now - f.last).Milliseconds()), Commands: []*statepb.Command{c}})
	if err != nil {
		f.t.Fatalf("%v", err)
	}
	f.index++
	f.last = f.now
	a := f.st.Apply(id.Index(f.index), 1, data)
	f.v = a.View
	if f.c != nil {
		f.c.Applied(a.View, a.Changes, f.now)
	}
	return a.Settled[0].Result
}

func (f *fixture) register(b id.BrokerID, nonce string) {
	r := f.apply(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
		DirectoryId: fmt.Sprint("d", b), Nonce: nonce, WantedId: int32(b), MinLevel: 1, MaxLevel: state.MaxLevel}}})
	if r.Code != statepb.Code_OK {
		f.t.Fatalf("register %d: %v", b, r)
	}
	f.epoch[b] = id.BrokerEpoch(r.Epoch)
}

func (f *fixture) topic(name string, replicas ...int32) {
	r := f.apply(&statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: &statepb.CreateTopic{
		Name: name, TopicId: []byte(fmt.Sprintf("%-16s", name)), Assignments: []*statepb.Assignment{{Replicas: replicas}}}}})
	if r.Code != statepb.Code_OK {
		f.t.Fatalf("topic %s: %v", name, r)
	}
}

func (f *fixture) session(timeout time.Duration) id.SessionID {
	r := f.apply(&statepb.Command{Body: &statepb.Command_CreateSession{CreateSession: &statepb.CreateSession{
		TimeoutMs: int32(timeout.Milliseconds()), Password: make([]byte, 16), Broker: 1}}})
	return id.SessionID(r.Value)
}

// begin starts a term. youngest is the time since an earlier term's leadership was last confirmed.
func (f *fixture) begin(youngest time.Duration) {
	f.c = New(f.v, f.now, youngest, id.Index(f.index))
}

// run advances time by d with heartbeats from the given brokers. It applies and returns the
// controller's commands.
func (f *fixture) run(d time.Duration, reporting ...id.BrokerID) (decided []*statepb.Command) {
	for end := f.now + d; f.now < end; {
		for _, b := range reporting {
			f.c.Heard(b, f.epoch[b], f.v.Index(), nil, f.now)
		}
		decided = append(decided, f.decide()...)
		f.now += lease.ReportEvery / 2
	}
	return decided
}

// decide applies the controller's commands until it has no more, and returns them.
func (f *fixture) decide() (cmds []*statepb.Command) {
	for range 100 {
		ds, next := f.c.Decide(f.now)
		if next < f.now || next > f.now+DecideEvery {
			f.t.Fatalf("next deadline %v is out of range at %v", next, f.now)
		}
		if len(ds) == 0 {
			return cmds
		}
		for _, d := range ds {
			cmds = append(cmds, d.Command)
			f.c.Settled(d.ID, f.apply(d.Command), f.now)
		}
	}
	f.t.Fatalf("the controller never runs out of commands; last: %v", cmds[len(cmds)-1])
	return nil
}

func (f *fixture) row(b id.BrokerID) *state.Broker {
	r, ok := f.v.Broker(b)
	if !ok {
		f.t.Fatalf("no broker %d", b)
	}
	return r
}

func (f *fixture) part(topic string) *state.Partition {
	p, ok := f.v.Partition(topic, 0)
	if !ok {
		f.t.Fatalf("no partition")
	}
	return p
}

// A Raft leader that gets heartbeats from less than a majority of voters is itself unreachable.
// Fencing the others would shrink every ISR to that unreachable broker.
func TestUnreachableControllerFencesNoBroker(t *testing.T) {
	f := newFixture(t, 4)
	f.topic("t", 2, 1, 3)
	f.begin(0)
	f.c.Voters = []id.BrokerID{1, 2, 3}
	s := f.session(6 * second)
	for b := range f.epoch {
		f.c.Heard(b, f.epoch[b], f.v.Index(), []id.SessionID{s}, f.now)
	}
	f.run(lease.ReportEvery, 1, 3, 4) // the others are not cut off at the same moment
	if cmds := f.run(20*second, 1); len(cmds) != 0 || !f.c.Deaf(f.now) {
		t.Fatalf("controller counts as unreachable: %v; commands: %v", f.c.Deaf(f.now), cmds)
	}
	f.run(10*second, 1, 3)
	for b, live := range map[id.BrokerID]bool{1: true, 2: false, 3: true, 4: false} {
		if (f.row(b).Liveness == state.Live) != live {
			t.Errorf("broker %d, after a majority resumed heartbeats: live is %v", b, !live)
		}
	}
	f.run(lease.ReportEvery, 1, 3)
	if f.c.Deaf(f.now) {
		t.Error("the controller counts as unreachable despite heartbeats from a majority")
	}
}

func TestSilentBrokerIsFencedWhenItsLeaseHasEnded(t *testing.T) {
	f := newFixture(t, 3)
	f.topic("t", 2, 1, 3)
	f.begin(0)
	if cmds := f.run(10*second, 1, 2, 3); len(cmds) != 0 {
		t.Fatal("unexpected commands while all brokers are healthy:", cmds)
	}
	start := f.now
	for f.row(2).Liveness == state.Live {
		f.run(lease.ReportEvery/2, 1, 3)
	}
	if took := f.now - start; took < lease.Duration || took > lease.FenceAfter+lease.ReportEvery {
		t.Fatalf("fenced after %v", took)
	}
	if p := f.part("t"); p.Leader != 1 || !p.GraceNeeded || slices.Contains(p.ISR, 2) {
		t.Fatalf("%+v", p)
	}
	if !f.row(2).Visible {
		t.Fatal("the broker's znode was removed before HideAfter")
	}
	fenced := f.now
	for f.row(2).Visible {
		f.run(lease.ReportEvery/2, 1, 3)
	}
	if took := f.now - fenced; took < HideAfter-second/5 || took > HideAfter+second {
		t.Fatalf("hidden after %v", took)
	}
}

// A broker that heartbeats but applies no entries would not learn of its leaderships. One that
// merely lags is not fenced.
func TestBrokerWithStalledMetadataIsFenced(t *testing.T) {
	f := newFixture(t, 5)
	f.topic("t", 2, 1, 3)
	f.begin(0)
	applied := f.v.Index()
	var leased time.Duration // until when broker 2 may hold a lease
	run := func(d time.Duration) {
		for end := f.now + d; f.now < end && f.row(2).Liveness == state.Live; {
			if f.c.Heard(2, f.epoch[2], applied, nil, f.now) && f.c.MayGrant(2, f.epoch[2], applied) {
				leased = f.now + lease.Duration
			}
			f.run(lease.ReportEvery/2, 1, 3, 4, 5)
		}
	}
	tick := func() { f.apply(&statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}}) }

	run(3 * StuckAfter)
	if f.row(2).Liveness != state.Live {
		t.Fatal("fenced, though there was nothing to apply")
	}
	for range 5 {
		tick()
		tick()
		run(StuckAfter - second)
		applied++
	}
	if f.row(2).Liveness != state.Live {
		t.Fatal("fenced despite making progress")
	}
	start := f.now
	for range 6 { // like an idle leader
		tick()
		run(StuckAfter / 2)
	}
	if p := f.part("t"); f.row(2).Liveness != state.Fenced || p.Leader != 1 || slices.Contains(p.ISR, 2) {
		t.Fatalf("after %v at entry %d of %d: %+v, %+v", f.now-start, applied, f.v.Index(), f.row(2), p)
	}
	if f.now < leased {
		t.Errorf("fenced at %v, with a lease until %v", f.now, leased)
	}
	f.register(2, "second")
	applied = f.v.Index()
	run(3 * StuckAfter)
	if f.row(2).Liveness != state.Live {
		t.Error("the restarted broker was fenced although it has caught up")
	}
}

// When shared storage stalls, one broker may lack the last entry. Fencing it would take effect as the
// disks recover, and could leave its partitions to a replica that is still hung.
func TestBrokerIsNotStalledWhileNothingCommits(t *testing.T) {
	f := newFixture(t, 3)
	f.begin(0)
	behind := f.v.Index() - 1
	for end := f.now + 3*StuckAfter; f.now < end; {
		f.c.Heard(2, f.epoch[2], behind, nil, f.now)
		if cmds := f.run(lease.ReportEvery/2, 1, 3); len(cmds) > 0 {
			t.Fatal(cmds)
		}
	}
}

// Brokers cannot make progress while the leader is paused.
func TestPausedLeaderRestartsStallTimeouts(t *testing.T) {
	f := newFixture(t, 2)
	f.begin(0)
	behind := f.v.Index() - 1
	f.c.Heard(2, f.epoch[2], behind, nil, f.now)
	f.now += time.Hour
	if !f.c.Heard(2, f.epoch[2], behind, nil, f.now) {
		t.Error("a heartbeat was rejected as stalled after the leader's own pause")
	}
}

func TestDeadBrokerIsFencedAtOnce(t *testing.T) {
	f := newFixture(t, 3)
	f.topic("t", 2, 1, 3)
	f.begin(0)
	f.run(second, 1, 2, 3)
	f.c.Dead(2, f.epoch[2]-1) // an older broker epoch is ignored
	if cmds := f.decide(); len(cmds) != 0 {
		t.Fatal(cmds)
	}
	f.c.Dead(2, f.epoch[2])
	if f.c.MayGrant(2, f.epoch[2], f.v.Index()) {
		t.Fatal("a dead broker may get a lease")
	}
	f.decide()
	if p := f.part("t"); f.row(2).Liveness != state.Fenced || p.Leader != 1 || p.GraceNeeded {
		t.Fatalf("%+v %+v", f.row(2), p)
	}
	f.register(2, "second")
	if cmds := f.run(second, 1, 2, 3); len(cmds) != 0 || f.row(2).Liveness != state.Live {
		t.Fatal("the restarted broker is treated as dead:", cmds)
	}
}

func TestShutdownUnlistsAllButTheLastBroker(t *testing.T) {
	f := newFixture(t, 2)
	f.begin(0)
	f.run(second, 1, 2)
	if f.c.Goodbye(2, f.epoch[2]-1) || !f.c.Goodbye(2, f.epoch[2]) {
		t.Fatal("a controlled shutdown must be accepted only for the current broker epoch")
	}
	f.run(HideAfter+second, 1)
	if r := f.row(2); r.Liveness != state.Left || r.Visible {
		t.Fatalf("%+v", r)
	}
	f.c.Goodbye(1, f.epoch[1])
	f.run(20 * second)
	if r := f.row(1); r.Liveness != state.Left || !r.Visible {
		t.Fatalf("the last broker must stay in /brokers/ids: %+v", r)
	}
	f.register(2, "second")
	f.run(HideAfter+second, 2)
	if f.row(1).Visible {
		t.Fatal("a stopped broker stays in /brokers/ids although another is live")
	}
}

func TestNewTermWaitsForFormerLeases(t *testing.T) {
	f := newFixture(t, 1)
	for youngest, want := range map[time.Duration]time.Duration{0: lease.FenceAfter, second: second, time.Hour: lease.Settle} {
		f.begin(youngest)
		f.c.SetPredecessor(1)
		f.c.lastRun = f.now + want - 1 // the controller kept running, but received no heartbeats
		if ds, _ := f.c.Decide(f.now + want - 1); len(ds) != 0 {
			t.Errorf("previous term confirmed %v ago: its controller is fenced before %v", youngest, want)
		}
		if ds, _ := f.c.Decide(f.now + want); len(ds) != 1 {
			t.Errorf("previous term confirmed %v ago: %d commands after %v, want 1", youngest, len(ds), want)
		}
	}
}

func TestNewTermFencesOnlyItsPredecessorEarly(t *testing.T) {
	f := newFixture(t, 4)
	f.begin(time.Hour)
	f.c.Voters = []id.BrokerID{1, 2, 3}
	f.c.SetPredecessor(1)
	f.run(lease.FenceAfter, 2, 3)
	if f.row(1).Liveness != state.Fenced || f.row(4).Liveness != state.Live {
		t.Fatalf("within the timeout, the predecessor is %v and the other silent broker is %v", f.row(1).Liveness, f.row(4).Liveness)
	}
	f.decide()
	if f.row(4).Liveness != state.Fenced {
		t.Fatal("a broker that was silent for the whole timeout is not fenced")
	}
}

// The predecessor may be healthy, and as unable to reach the new controller as everybody else.
func TestUnreachableNewControllerDoesNotFenceItsPredecessor(t *testing.T) {
	f := newFixture(t, 3)
	f.begin(time.Hour)
	f.c.Voters = []id.BrokerID{1, 2, 3}
	f.c.SetPredecessor(1)
	if cmds := f.run(10*second, 2); len(cmds) != 0 {
		t.Fatal(cmds)
	}
}

func TestPausedLeaderRestartsTimeouts(t *testing.T) {
	f := newFixture(t, 3)
	s := f.session(4 * second)
	f.begin(0)
	f.run(second, 1, 2, 3)
	f.now += time.Hour
	if cmds := f.decide(); len(cmds) != 0 {
		t.Fatal(cmds)
	}
	if cmds := f.run(3*second, 1, 2, 3); len(cmds) != 0 {
		t.Fatal(cmds)
	}
	f.run(2*second, 1, 2, 3)
	if _, ok := f.v.Session(s); ok {
		t.Fatal("an idle session did not expire")
	}
}

func TestLeasesNeedCurrentMetadata(t *testing.T) {
	f := newFixture(t, 3)
	f.topic("t", 2, 1, 3)
	f.begin(0)
	f.run(second, 1, 2, 3)
	if !f.c.MayGrant(2, f.epoch[2], f.v.Index()) || f.c.MayGrant(2, f.epoch[2], 1) || f.c.MayGrant(2, f.epoch[2]-1, f.v.Index()) {
		t.Fatal("a lease must require current metadata and the current broker epoch")
	}
	if err := f.c.Move(id.TopicPartition{Topic: "t"}, 3); err != nil {
		t.Fatal(err)
	}
	ds, _ := f.c.Decide(f.now)
	before := f.v.Index()
	if len(ds) != 1 || f.c.MayGrant(2, f.epoch[2], before) || !f.c.MayGrant(1, f.epoch[1], before) {
		t.Fatal("a lease while the leader is being moved", ds)
	}
	f.c.Settled(ds[0].ID, nil, f.now) // outcome unknown: the lease is still withheld
	if f.c.MayGrant(2, f.epoch[2], before+10) {
		t.Fatal("a lease while the outcome is unknown")
	}
	f.c.Move(id.TopicPartition{Topic: "t"}, 3)
	f.decide()
	if p := f.part("t"); p.Leader != 3 || !p.GraceNeeded {
		t.Fatalf("%+v", p)
	}
	if f.c.MayGrant(2, f.epoch[2], before) || !f.c.MayGrant(2, f.epoch[2], f.v.Index()) {
		t.Fatal("the former leader must get a lease only once it has applied the move")
	}
}

// With a long session timeout, no fence makes such a broker catch up.
func TestLeaseAfterALongSilenceNeedsCurrentMetadata(t *testing.T) {
	for silence, wantLease := range map[time.Duration]bool{second: true, 3 * second: false} {
		f := newFixture(t, 3)
		f.begin(0)
		f.c.book.SessionTimeout = 6 * second
		f.run(second, 1, 2, 3)
		before := f.v.Index()
		f.topic("t", 1, 3)
		f.run(silence, 1, 3)
		f.c.Heard(2, f.epoch[2], before, nil, f.now)
		if f.c.MayGrant(2, f.epoch[2], before) != wantLease || !f.c.MayGrant(2, f.epoch[2], f.v.Index()) {
			t.Errorf("after %v of silence: want a lease with current metadata, and with older metadata: %v", silence, wantLease)
		}
	}
}

func TestElectionsByOthersStopLeasesToo(t *testing.T) {
	f := newFixture(t, 3)
	f.topic("t", 2, 1, 3)
	f.begin(0)
	f.run(second, 1, 2, 3)
	before := f.v.Index()
	r := f.apply(&statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: []*statepb.Election{
		{TopicId: []byte(fmt.Sprintf("%-16s", "t")), PartitionEpoch: int32(f.part("t").Epoch), Leader: 3}}}}})
	if r.Parts[0].Code != statepb.Code_OK || f.part("t").Leader != 3 {
		t.Fatal(r)
	}
	if f.c.MayGrant(2, f.epoch[2], before) || !f.c.MayGrant(2, f.epoch[2], f.v.Index()) || !f.c.MayGrant(1, f.epoch[1], before) {
		t.Fatal("only the deposed leader must wait for its lease, until it applies the election")
	}
}

func TestMoves(t *testing.T) {
	f := newFixture(t, 3)
	f.topic("t", 2, 1, 3)
	f.begin(0)
	f.run(second, 1, 2, 3)
	tp := id.TopicPartition{Topic: "t"}
	if err := f.c.Move(id.TopicPartition{Topic: "u"}, 1); !errors.Is(err, ErrUnknown) {
		t.Error(err)
	}
	if err := f.c.Move(tp, 9); !errors.Is(err, ErrUnknown) {
		t.Error(err)
	}
	f.c.Dead(1, f.epoch[1])
	if err := f.c.Move(tp, 1); !errors.Is(err, ErrNotReady) {
		t.Error(err)
	}
	f.decide()
	if err := f.c.Move(tp, 3); err != nil {
		t.Error(err)
	}
	f.decide()
	if err := f.c.Move(tp, id.NoBroker); err != nil {
		t.Error(err)
	}
	f.decide()
	if p := f.part("t"); p.Leader != 2 {
		t.Errorf("preferred leader: %+v", p)
	}
}

func TestLeaderlessPartitionWaitsForItsISR(t *testing.T) {
	f := newFixture(t, 3)
	f.topic("t", 2, 3)
	f.begin(0)
	f.run(second, 1, 2, 3)
	f.c.Dead(3, f.epoch[3])
	f.decide()
	f.c.Dead(2, f.epoch[2])
	f.decide()
	if p := f.part("t"); p.Leader != id.NoBroker || !slices.Equal(p.ISR, []id.BrokerID{2}) {
		t.Fatalf("%+v", p)
	}
	f.register(3, "second")
	f.run(3*second, 1, 3)
	if p := f.part("t"); p.Leader != id.NoBroker {
		t.Fatalf("an unclean leader: %+v", p)
	}
	f.register(2, "second")
	f.run(second, 1, 2, 3)
	if p := f.part("t"); p.Leader != 2 {
		t.Fatalf("%+v", p)
	}
}

// With unclean.leader.election.enable, any live replica may lead, but only if no ISR member is
// live. The topic's setting overrides the node's.
func TestUncleanElections(t *testing.T) {
	for name, c := range map[string]struct {
		node    bool
		topic   string
		brokers map[string]string // by entity name
		unclean bool
	}{
		"off": {}, "on": {node: true, unclean: true}, "on for the topic": {topic: "true", unclean: true}, "off for the topic": {node: true, topic: "false"},
		"off for the cluster":      {node: true, brokers: map[string]string{state.AllBrokers: "false"}},
		"off for each broker":      {node: true, brokers: map[string]string{"1": "false", "2": "false", "3": "false"}},
		"off for the candidate":    {brokers: map[string]string{state.AllBrokers: "true", "3": "false"}},
		"on for the candidate":     {brokers: map[string]string{"3": "true"}, unclean: true},
		"on for the other brokers": {brokers: map[string]string{"1": "true", "2": "true"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 3)
			f.topic("t", 2, 3)
			f.begin(0)
			f.c.Unclean = c.node
			f.run(second, 1, 2, 3)
			f.c.Dead(3, f.epoch[3])
			f.decide()
			f.register(3, "second")
			f.run(second, 1, 2, 3)
			if p := f.part("t"); p.Leader != 2 || len(p.ISR) != 1 {
				t.Fatalf("%+v", p)
			}
			f.c.Dead(2, f.epoch[2])
			if !c.node {
				f.decide() // a new setting applies to an already leaderless partition
			}
			if c.topic != "" {
				f.apply(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "topics", Name: "t", ZnodeVersion: -1,
					Entries: []*statepb.ConfigEntry{{Name: "unclean.leader.election.enable", Value: c.topic}}}}})
			}
			for _, name := range []string{"1", "2", "3", state.AllBrokers} {
				if value, ok := c.brokers[name]; ok {
					f.apply(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "brokers", Name: name, ZnodeVersion: -1,
						Entries: []*statepb.ConfigEntry{{Name: "unclean.leader.election.enable", Value: value}}}}})
				}
			}
			f.run(second, 1, 3)
			p := f.part("t")
			if c.unclean != (p.Leader == 3 && p.Unclean && slices.Equal(p.ISR, []id.BrokerID{3})) || !c.unclean && p.Leader != id.NoBroker {
				t.Errorf("%+v", p)
			}
		})
	}
}

// A replica that has not registered since a metadata recovery may have the longest log.
func TestUncleanElectionWaitsForAllReplicasAfterRecovery(t *testing.T) {
	f := newFixture(t, 3)
	f.apply(&statepb.Command{Body: &statepb.Command_RaiseLevel{RaiseLevel: &statepb.RaiseLevel{Level: state.MaxLevel}}})
	f.topic("t", 2, 3)
	f.apply(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{Broker: 3, Epoch: uint64(f.epoch[3])}}})
	f.index = uint64(f.st.Resume(0, 0, time.Now()).Index())
	f.register(3, "second")
	f.begin(0)
	f.c.Unclean = true
	f.run(second, 3)
	if p := f.part("t"); p.Leader != id.NoBroker {
		t.Errorf("leader elected before broker 2 registered: %+v", p)
	}
	f.register(2, "second")
	f.c.Dead(2, f.epoch[2])
	f.run(second, 3)
	if p := f.part("t"); p.Leader != 3 || !p.Unclean {
		t.Errorf("no unclean election after broker 2 registered and died: %+v", p)
	}
}

// A new leader does not know when a session was last active.
func TestNewTermRestartsSessionTimeouts(t *testing.T) {
	f := newFixture(t, 1)
	s := f.session(4 * second)
	f.now += time.Hour
	f.begin(time.Hour)
	f.run(3500*time.Millisecond, 1)
	if _, ok := f.v.Session(s); !ok {
		t.Fatal("the session expired early")
	}
	f.run(second, 1)
	if _, ok := f.v.Session(s); ok {
		t.Fatal("the session outlived its timeout")
	}
}

func TestSessionsExpireByTouches(t *testing.T) {
	f := newFixture(t, 1)
	a, b := f.session(4*second), f.session(6*second)
	f.begin(0)
	for range 100 {
		f.c.Heard(1, f.epoch[1], f.v.Index(), []id.SessionID{a, 999}, f.now)
		f.decide()
		f.now += lease.ReportEvery / 2
	}
	if _, ok := f.v.Session(a); !ok {
		t.Fatal("an active session expired")
	}
	if _, ok := f.v.Session(b); ok {
		t.Fatal("an idle session did not expire")
	}
	// The session reattaches between decision and apply, so the expiry has a stale attach epoch.
	f.now += 5 * second
	f.c.lastRun, f.c.brokers[1].lastHeartbeat = f.now, f.now
	f.c.Heard(1, f.epoch[1], f.v.Index(), nil, f.now)
	ds, _ := f.c.Decide(f.now)
	if len(ds) != 1 {
		t.Fatal(ds)
	}
	f.apply(&statepb.Command{Body: &statepb.Command_AttachSession{AttachSession: &statepb.AttachSession{Session: int64(a), Password: make([]byte, 16), Broker: 1}}})
	f.c.Settled(ds[0].ID, f.apply(ds[0].Command), f.now)
	if _, ok := f.v.Session(a); !ok {
		t.Fatal("a reattached session expired")
	}
	if cmds := f.run(3*second, 1); len(cmds) != 0 {
		t.Fatal(cmds)
	}
}

// A broker acknowledges a ping and dies before reporting it. The session lasts its full timeout
// from the ping, plus less than a second.
func TestUnreportedPingOnDeadBroker(t *testing.T) {
	for name, failBroker := range map[string]func(*fixture){
		"killed":  func(f *fixture) { f.c.Dead(1, f.epoch[1]) },
		"stopped": func(f *fixture) { f.c.Goodbye(1, f.epoch[1]) },
		"frozen":  func(*fixture) {},
	} {
		t.Run(name, func(t *testing.T) {
			const timeout = 4 * second
			f := newFixture(t, 2)
			s := f.session(timeout)
			f.begin(0)
			f.run(timeout*6/10, 1, 2)
			failBroker(f) // just after it acknowledged a ping
			f.run(timeout-lease.ReportEvery/2, 2)
			if _, ok := f.v.Session(s); !ok {
				t.Fatal("the session expired early")
			}
			f.run(second, 2)
			if _, ok := f.v.Session(s); ok {
				t.Fatal("the session outlived its timeout")
			}
		})
	}
}

// An isolated broker briefly continues to acknowledge pings.
func TestUnreportedPingOnIsolatedBroker(t *testing.T) {
	const timeout = 30 * second
	for name, reports := range map[string]time.Duration{"in this term": second, "before this term": 0} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 2)
			s := f.session(timeout)
			f.begin(0)
			if reports > 0 {
				f.run(reports, 1, 2)
			}
			f.run(lease.AnswersFor-lease.ReportEvery, 2) // until the last ping that broker 1 can acknowledge
			f.run(timeout-lease.ReportEvery, 2)
			if _, ok := f.v.Session(s); !ok {
				t.Fatal("the session expired early")
			}
			f.run(second, 2)
			if _, ok := f.v.Session(s); ok {
				t.Fatal("the session outlived its timeout")
			}
		})
	}
}

// expiry repeats an action until a session expires, and returns the time of expiry.
func (f *fixture) expiry(s id.SessionID, meanwhile func()) time.Duration {
	for begun := f.now; f.now < begun+time.Hour; meanwhile() {
		if _, ok := f.v.Session(s); !ok {
			return f.now
		}
	}
	f.t.Fatalf("the session did not expire within an hour")
	return 0
}

// Repeated broker failures do not keep a dead client's session alive forever.
func TestSessionExpiresOnFlappingBroker(t *testing.T) {
	const timeout, round = 30 * second, 4 * second
	for name, c := range map[string]struct {
		failBroker func(*fixture)
		late       time.Duration // tolerated delay of the expiry
	}{
		"killed":        {func(f *fixture) { f.run(second, 1, 2); f.c.Dead(1, f.epoch[1]); f.run(round-second, 2) }, second},
		"quick restart": {func(f *fixture) { f.run(round, 1, 2) }, timeout},
		"isolated":      {func(f *fixture) { f.run(second, 1, 2); f.run(round-second, 2) }, timeout},
		"never reports": {func(f *fixture) { f.run(round, 2) }, timeout},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 2)
			s := f.session(timeout)
			f.begin(0)
			begun := f.now
			ended := f.expiry(s, func() {
				c.failBroker(f)
				f.register(1, fmt.Sprint(f.now))
			})
			if late := ended - begun - timeout; late < 0 || late > c.late+round {
				t.Errorf("the session expired %v late", late)
			}
		})
	}
}

// A ping can go unreported even though this controller never fences the broker.
func TestUnreportedPingOnUnfencedBroker(t *testing.T) {
	for name, c := range map[string]struct {
		timeout  time.Duration
		scenario func(*fixture) (ping time.Duration)
	}{
		"broker fenced by the previous leader": {30 * second, func(f *fixture) time.Duration {
			f.run(3*second, 2, 3)
			f.begin(0)
			return f.now // a new leader counts from the start of its term
		}},
		"broker restarts before its first heartbeat to a new leader": {30 * second, func(f *fixture) time.Duration {
			f.begin(0)
			f.run(second, 2, 3)
			f.register(1, "second")
			return f.now - second + lease.AnswersFor
		}},
		"leader is unreachable": {30 * second, func(f *fixture) time.Duration {
			ping := f.now + lease.AnswersFor - lease.ReportEvery
			f.c.Voters = []id.BrokerID{1, 2, 3}
			f.run(25*second, 2)
			return ping
		}},
		"broker isolated too briefly to be fenced": {4 * second, func(f *fixture) time.Duration {
			f.run(second, 1, 2, 3)
			ping := f.now
			f.run(1600*time.Millisecond, 2, 3)
			return ping
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 3)
			s := f.session(c.timeout)
			f.begin(0)
			f.run(lease.ReportEvery, 1, 2, 3)
			ping := c.scenario(f)
			if late := f.expiry(s, func() { f.run(lease.ReportEvery, 1, 2, 3) }) - ping - c.timeout; late < 0 || late > second {
				t.Errorf("the session expired %v late", late)
			}
		})
	}
}

func TestQuietListsBrokersToProbe(t *testing.T) {
	f := newFixture(t, 2)
	f.begin(0)
	f.run(second, 1)
	if q := f.c.Quiet(f.now); !slices.Equal(q, []id.BrokerID{2}) {
		t.Fatal(q)
	}
}

// For any heartbeats and proposal outcomes: a broker that may hold a lease is fenced only if known
// dead, no session expires early, leaders come from the ISR, the last broker stays listed, and no
// decision is needlessly repeated.
func TestControllerProperties(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		f := newFixture(rt, 3)
		f.topic("t", 1, 2, 3)
		f.topic("u", 2, 3)
		f.begin(time.Duration(rapid.Int64Range(0, int64(5*second)).Draw(rt, "youngest")))
		leased := map[id.BrokerID]time.Duration{} // until when a lease may be held
		touched := map[id.SessionID]time.Duration{}
		dead := map[id.BrokerID]bool{}
		nonce := 0
		for range rapid.IntRange(1, 150).Draw(rt, "steps") {
			f.now += time.Duration(rapid.Int64Range(0, int64(450*time.Millisecond)).Draw(rt, "dt"))
			b := id.BrokerID(rapid.IntRange(1, 3).Draw(rt, "broker"))
			switch rapid.IntRange(0, 9).Draw(rt, "event") {
			case 0, 1, 2, 3:
				if !dead[b] && f.c.Heard(b, f.epoch[b], f.v.Index(), nil, f.now) && f.c.MayGrant(b, f.epoch[b], f.v.Index()) {
					leased[b] = f.now + lease.Duration
				}
			case 4:
				s := f.session(time.Duration(rapid.IntRange(4, 8).Draw(rt, "timeout")) * second)
				touched[s] = f.now
			case 5:
				for s := range touched {
					touched[s] = f.now
					f.c.Heard(b, f.epoch[b], f.v.Index(), []id.SessionID{s}, f.now)
					if r := f.row(b); r.Liveness != state.Live {
						touched[s] = 0
					}
					break
				}
			case 6:
				dead[b] = true
				f.c.Dead(b, f.epoch[b])
			case 7:
				if f.row(b).Liveness != state.Live {
					nonce++
					dead[b] = false
					f.register(b, fmt.Sprint("n", nonce))
				}
			case 8:
				_ = f.c.Move(id.TopicPartition{Topic: "t"}, b)
			}
			f.step(rt, leased, touched, dead)
		}
	})
}

// step decides, checks the decisions, and applies, loses or delays them.
func (f *fixture) step(rt *rapid.T, leased map[id.BrokerID]time.Duration, touched map[id.SessionID]time.Duration, dead map[id.BrokerID]bool) {
	ds, _ := f.c.Decide(f.now)
	for _, d := range ds {
		switch body := d.Command.Body.(type) {
		case *statepb.Command_FenceBroker:
			b := id.BrokerID(body.FenceBroker.Broker)
			if !body.FenceBroker.Proven && f.now < leased[b] {
				rt.Fatalf("broker %d fenced at %v, its lease lasts until %v", b, f.now, leased[b])
			}
			if body.FenceBroker.Proven && !dead[b] {
				rt.Fatalf("broker %d was fenced as dead without evidence", b)
			}
		case *statepb.Command_ExpireSessions:
			for _, s := range body.ExpireSessions.Sessions {
				row, ok := f.v.Session(id.SessionID(s.Session))
				if at := touched[id.SessionID(s.Session)]; ok && f.now < at+time.Duration(row.TimeoutMs)*time.Millisecond {
					rt.Fatalf("session %d expired at %v, touched at %v", s.Session, f.now, at)
				}
			}
		case *statepb.Command_ElectLeaders:
			for _, e := range body.ElectLeaders.Elections {
				if dead[id.BrokerID(e.Leader)] {
					rt.Fatalf("a dead leader: %v", e)
				}
			}
		}
		switch rapid.IntRange(0, 4).Draw(rt, "fate") {
		case 0: // unknown, and not applied
			f.c.Settled(d.ID, nil, f.now)
		case 1: // unknown, but applied
			f.apply(d.Command)
			f.c.Settled(d.ID, nil, f.now)
		default:
			res := f.apply(d.Command)
			if res.Code != statepb.Code_OK && res.Code != statepb.Code_STALE {
				rt.Fatalf("refused: %v %v", d.Command, res)
			}
			for _, part := range res.Parts {
				if part.Code == statepb.Code_INVALID {
					rt.Fatalf("refused: %v %v", d.Command, part)
				}
			}
			f.c.Settled(d.ID, res, f.now)
		}
	}
	shown := 0
	f.v.Brokers(func(b *state.Broker) bool {
		if b.Visible {
			shown++
		}
		return true
	})
	if shown == 0 {
		rt.Fatalf("/brokers/ids is empty")
	}
}

// A reassignment moves leadership first. It changes the replica set once the new leader has waited
// out the old one's lease.
func TestReassignmentIsCompleted(t *testing.T) {
	f := newFixture(t, 4)
	for b := range int32(4) {
		r := f.apply(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
			DirectoryId: fmt.Sprint("d", b+1), Nonce: "newer", WantedId: b + 1, MinLevel: 1, MaxLevel: state.MaxLevel}}})
		f.epoch[id.BrokerID(b+1)] = id.BrokerEpoch(r.Epoch)
	}
	f.topic("t", 1, 2)
	f.begin(0)
	f.run(second, 1, 2, 3, 4)
	tp := id.TopicPartition{Topic: "t"}
	row := func() *state.Partition { p, _ := f.v.Partition("t", 0); return p }
	topic, _ := f.v.Topic("t")
	f.apply(&statepb.Command{Body: &statepb.Command_ReassignPartitions{ReassignPartitions: &statepb.ReassignPartitions{
		Reassignments: []*statepb.Reassignment{{TopicId: topic.ID[:], Replicas: []int32{3, 4}}}}}})
	alter := func(isr ...int32) {
		t.Helper()
		p := row()
		if r := f.apply(&statepb.Command{Body: &statepb.Command_AlterPartition{AlterPartition: &statepb.AlterPartition{TopicId: topic.ID[:], Broker: int32(p.Leader),
			BrokerEpoch: uint64(f.epoch[p.Leader]), LeaderEpoch: int32(p.LeaderEpoch), PartitionEpoch: int32(p.Epoch), Isr: isr, Waited: true}}}); r.Code != statepb.Code_OK {
			t.Fatal(r)
		}
	}
	alter(1, 2, 3)
	if cmds := f.run(second, 1, 2, 3, 4); len(cmds) > 0 {
		t.Fatalf("decided before all are in sync: %v", cmds)
	}
	alter(1, 2, 3, 4)
	f.run(second, 1, 2, 3, 4)
	if p := row(); p.Leader != 3 || len(p.Replicas) != 4 {
		t.Fatalf("leadership must move first, once the new replicas are in sync: %+v", p)
	}
	alter(1, 2, 3, 4)
	f.run(second, 1, 2, 3, 4)
	if p := row(); p.Leader != 3 || !slices.Equal(p.Replicas, []id.BrokerID{3, 4}) || !slices.Equal(p.ISR, []id.BrokerID{3, 4}) || f.c.reassigning[tp] {
		t.Fatalf("reassignment incomplete after the old leader's lease expired: %+v", p)
	}
}

// Leadership returns to the preferred replicas once the imbalance exceeds the threshold.
func TestPreferredLeadersAreRestored(t *testing.T) {
	f := newFixture(t, 2)
	for i := range 10 {
		f.topic(fmt.Sprint("t", i), int32(1+i%2), int32(2-i%2))
	}
	f.begin(0)
	f.c.Spread = Spread{Every: time.Minute, Percent: 20}
	led := func(b id.BrokerID) (n int) {
		f.v.Topics(func(topic *state.Topic) bool {
			if p, _ := f.v.Partition(topic.Name, 0); p.Leader == b {
				n++
			}
			return true
		})
		return n
	}
	f.run(10*second, 1, 2)
	if err := f.c.Move(id.TopicPartition{Topic: "t0"}, 2); err != nil {
		t.Fatal(err)
	}
	f.run(2*time.Minute, 1, 2)
	if led(1) != 4 {
		t.Errorf("imbalance within the threshold: broker 1 leads %d partitions, want 4", led(1))
	}
	if err := f.c.Move(id.TopicPartition{Topic: "t2"}, 2); err != nil {
		t.Fatal(err)
	}
	f.run(10*second, 1, 2)
	if led(1) != 3 {
		t.Errorf("broker 1 leads %d before the check", led(1))
	}
	f.run(time.Minute, 1, 2)
	if led(1) != 5 {
		t.Errorf("broker 1 leads %d after the check", led(1))
	}
}

// After a pause a broker reports old session activity. The timeout runs from the activity, not from
// the report.
func TestSessionTimeoutCountsFromReportedActivity(t *testing.T) {
	const timeout = 21 * second
	f := newFixture(t, 2)
	s := f.session(timeout)
	f.begin(0)
	f.run(5*second, 1, 2)
	lastActive := f.now
	f.run(1600*time.Millisecond, 2)
	f.c.Heard(1, f.epoch[1], f.v.Index(), nil, f.now)
	f.c.HeardEarlier(map[id.SessionID]time.Duration{s: f.now - lastActive}, f.now)
	if late := f.expiry(s, func() { f.run(lease.ReportEvery, 1, 2) }) - lastActive - timeout; late < 0 || late > second {
		t.Errorf("the session expired %v late", late)
	}
}
