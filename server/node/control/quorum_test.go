package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// fakeCluster simulates the Raft configuration, metadata and network of nodes d1, d2, ... at the
// addresses h:1, h:2, ... d1 is the leader and runs the Quorum under test.
type fakeCluster struct {
	t  *testing.T
	st *state.State
	q  *Quorum

	mu             sync.Mutex
	n              id.Index
	v              *state.View
	members        []raftmeta.Member
	closed         map[id.DirectoryID]bool // nodes whose client ports are closed
	blocked        map[string]bool         // "d1>d2": d1 does not reach d2
	down           map[id.DirectoryID]bool
	transferredTo  id.DirectoryID // target of the last leadership transfer
	lostEntries    id.DirectoryID // the node that has lost committed entries
	addressProblem string
	gossiped       []raftmeta.Server
	hasCAKey       map[id.DirectoryID]bool // nodes that have received the CA key
	changes        []time.Time             // times of promotions and revocations
}

func newFakeCluster(t *testing.T) *fakeCluster {
	s := &fakeCluster{t: t, st: state.New(), closed: map[id.DirectoryID]bool{}, blocked: map[string]bool{}, down: map[id.DirectoryID]bool{}, hasCAKey: map[id.DirectoryID]bool{}}
	s.q = NewQuorum(QuorumConfig{
		Self:    "d1",
		Unfound: func(context.Context) string { s.mu.Lock(); defer s.mu.Unlock(); return s.addressProblem },
		Views:   s,
		Raft:    s,
		Ask:     s.ask,
		Entrust: s.entrust,
		Dial:    func(_ context.Context, to raftmeta.Server) error { return s.dial("d1", to) },
	})
	s.q.cfg.Heard = func() []raftmeta.Server { s.mu.Lock(); defer s.mu.Unlock(); return s.gossiped }
	s.members = []raftmeta.Member{{ID: "d1", Addr: "h:1", Voter: true}}
	s.apply(&statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}})
	s.register(registration(1))
	return s
}

func registration(n int32) *statepb.RegisterBroker {
	return &statepb.RegisterBroker{DirectoryId: fmt.Sprint("d", n), Nonce: "x", WantedId: n, MinLevel: 1, MaxLevel: state.MaxLevel, Cluster: &statepb.Endpoint{Host: "h", Port: n}}
}

func (s *fakeCluster) apply(c *statepb.Command) *statepb.Result {
	c.Version, c.Level = state.CommandVersion, 1
	data, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{c}})
	if err != nil {
		s.t.Fatal(err)
	}
	s.mu.Lock()
	s.n++
	a := s.st.Apply(s.n, 1, data)
	s.v = a.View
	s.mu.Unlock()
	s.q.Applied(a.View, a.Changes)
	if r := a.Settled[0].Result; r.Code != statepb.Code_OK {
		s.t.Fatal(r)
	}
	return a.Settled[0].Result
}

func (s *fakeCluster) register(r *statepb.RegisterBroker) *statepb.Result {
	return s.apply(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: r}})
}

func (s *fakeCluster) View() *state.View { s.mu.Lock(); defer s.mu.Unlock(); return s.v }

func (s *fakeCluster) Members() []raftmeta.Member {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.members)
}

func (s *fakeCluster) set(to raftmeta.Server, voter bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, m := range s.members {
		if m.ID == to.ID {
			s.members[i] = raftmeta.Member{Server: to, Voter: voter || m.Voter}
			return nil
		}
		if m.Addr == to.Addr {
			return errors.New("found duplicate address in configuration")
		}
	}
	s.members = append(s.members, raftmeta.Member{Server: to, Voter: voter})
	return nil
}

func (s *fakeCluster) entrust(_ context.Context, d id.DirectoryID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasCAKey[d] = true
	return nil
}

func (s *fakeCluster) AddVoter(_ context.Context, to raftmeta.Server) error {
	s.mu.Lock()
	if !s.hasCAKey[to.ID] {
		s.t.Errorf("%s was promoted before it received the CA key", to.ID)
	}
	s.changes = append(s.changes, time.Now())
	s.mu.Unlock()
	return s.set(to, true)
}
func (s *fakeCluster) AddNonvoter(_ context.Context, to raftmeta.Server) error {
	return s.set(to, false)
}
func (s *fakeCluster) RemoveServer(_ context.Context, d id.DirectoryID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.members = slices.DeleteFunc(s.members, func(m raftmeta.Member) bool { return m.ID == d })
	return nil
}

func (s *fakeCluster) RevokeVote(_ context.Context, d id.DirectoryID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes = append(s.changes, time.Now())
	for i := range s.members {
		s.members[i].Voter = s.members[i].Voter && s.members[i].ID != d
	}
	return nil
}

func (s *fakeCluster) TransferTo(_ context.Context, to raftmeta.Server) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.transferredTo = to.ID
	return nil
}

func (s *fakeCluster) dial(from id.DirectoryID, to raftmeta.Server) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.blocked[string(from+">"+to.ID)] || s.down[to.ID] {
		return errors.New("no answer")
	}
	return nil
}

func (s *fakeCluster) ask(_ context.Context, at id.DirectoryID, others []raftmeta.Server) (r Reached, err error) {
	if err := s.dial("d1", raftmeta.Server{ID: at}); err != nil && at != "d1" {
		return r, err
	}
	s.mu.Lock()
	r = Reached{Serves: !s.closed[at], Whole: at != s.lostEntries, Failed: map[id.DirectoryID]string{}}
	s.mu.Unlock()
	for _, o := range others {
		if err := s.dial(at, o); err != nil && o.ID != at {
			r.Failed[o.ID] = err.Error()
		}
	}
	return r, nil
}

func (s *fakeCluster) change(f func()) { s.mu.Lock(); defer s.mu.Unlock(); f() }

// roles formats the Raft configuration as "voters / non-voters".
func (s *fakeCluster) roles() string {
	var vote, follow []string
	for _, m := range s.Members() {
		if m.Voter {
			vote = append(vote, string(m.ID))
		} else {
			follow = append(follow, string(m.ID))
		}
	}
	return strings.Join(vote, " ") + " / " + strings.Join(follow, " ")
}

// lead runs the Quorum while f runs.
func (s *fakeCluster) lead(f func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	done := make(chan struct{})
	go func() { defer close(done); s.q.Run(ctx) }()
	synctest.Wait()
	f()
	cancel()
	<-done
}

func (s *fakeCluster) want(roles string) {
	s.t.Helper()
	time.Sleep(2 * surveyMaxInterval)
	synctest.Wait()
	if got := s.roles(); got != roles {
		s.t.Errorf("voters / non-voters: %s; want %s", got, roles)
	}
}

// A node whose registration would fail must stay out of the Raft configuration. As a voter it would
// exit immediately, and could cost the cluster its quorum.
func TestRejectedJoinLeavesRaftUnchanged(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*fakeCluster, *statepb.RegisterBroker)
		want  string
		final bool
	}{
		"the id of a live broker": {func(_ *fakeCluster, r *statepb.RegisterBroker) { r.WantedId = 1 }, "broker 1 is live with another data directory (d1): give this node another", true},
		"the id of a broker that restarts": {func(s *fakeCluster, r *statepb.RegisterBroker) {
			r.WantedId = 2
			s.apply(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{Broker: 2, Epoch: 3, Left: true}}})
		}, "broker 2 is away, and has another data directory (d2)", true},
		"incompatible feature levels": {func(_ *fakeCluster, r *statepb.RegisterBroker) { r.MinLevel, r.MaxLevel = 98, 99 }, "this build serves 98 to 99", true},
		"an unreachable address": {
			func(s *fakeCluster, r *statepb.RegisterBroker) { s.blocked["d1>d9"] = true },
			"cannot reach this node at its advertised address h:9: no answer: correct its cluster.advertised.listener",
			false,
		},
		"the id and the address of a broker that has just died": {func(_ *fakeCluster, r *statepb.RegisterBroker) { r.WantedId, r.Cluster.Port = 2, 2 }, "broker 2 is live, or was recently", false},
		"replacing a broker that has just died":                 {func(_ *fakeCluster, r *statepb.RegisterBroker) { r.WantedId, r.Replace = 2, true }, "broker 2 is live, or was recently", false},
		"another broker's advertised listener": {func(s *fakeCluster, r *statepb.RegisterBroker) {
			r.Endpoints = []*statepb.Endpoint{{Listener: "PLAINTEXT", Host: "k", Port: 9092}}
			other := registration(2)
			other.Nonce, other.Endpoints = "y", r.Endpoints
			s.register(other)
		}, "reach it at k:9092, as broker 2 does: correct its advertised.listeners", true},
		"a voter's address": {func(_ *fakeCluster, r *statepb.RegisterBroker) { r.Cluster.Port = 1 }, "recently used by broker 1", false},
		"a fenced voter's address": {func(s *fakeCluster, r *statepb.RegisterBroker) {
			s.set(raftmeta.Server{ID: "d2", Addr: "h:2"}, true)
			s.apply(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{Broker: 2, Epoch: 3}}})
			r.Cluster.Port = 2
		}, "h:2 belongs to broker 2, a voter, which has another data directory (d2): restore that directory or, only if it is permanently lost, start this node with --replace --node.id 2", true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newFakeCluster(t)
				s.set(raftmeta.Server{ID: "d2", Addr: "h:2"}, false)
				s.register(registration(2))
				s.lead(func() {
					r := registration(9)
					c.fault(s, r)
					before := s.roles()
					err := s.q.Join(t.Context(), r)
					if err == nil || !strings.Contains(err.Error(), c.want) || (peer.CodeOf(err) == CodeNotTakenIn) != c.final {
						t.Errorf("%v (code %d)", err, peer.CodeOf(err))
					}
					s.want(before)
				})
			})
		})
	}
}

// A node is promoted only once it is registered, serves clients and has two-way connectivity with
// the voters, and only if the voter count can become odd.
func TestPromotionConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeCluster(t)
		join := func(n int32) {
			t.Helper()
			if err := s.q.Join(t.Context(), registration(n)); err != nil {
				t.Fatal(err)
			}
		}
		s.lead(func() {
			join(2)
			join(2) // a repeat changes nothing
			s.register(registration(2))
			s.want("d1 / d2") // two voters tolerate no more failures than one
			join(3)
			s.want("d1 / d2 d3") // d3's registration may still fail
			s.change(func() { s.closed["d3"] = true })
			s.register(registration(3))
			s.want("d1 / d2 d3")
			s.change(func() { s.closed["d3"], s.blocked["d3>d1"] = false, true })
			s.want("d1 / d2 d3")
			s.change(func() { delete(s.blocked, "d3>d1") })
			s.want("d1 d2 d3 / ")
			join(4)
			s.register(registration(4))
			s.want("d1 d2 d3 / d4")
		})
	})
}

type fixedView struct{ v *state.View }

func (f fixedView) View() *state.View { return f.v }

// Applied is called before the new view is published. The Quorum must not consult the older view,
// find nothing to do and go idle.
func TestPromotionBeforeViewIsPublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeCluster(t)
		s.set(raftmeta.Server{ID: "d2", Addr: "h:2"}, true)
		s.register(registration(2))
		s.set(raftmeta.Server{ID: "d3", Addr: "h:3"}, false)
		s.q.cfg.Views = fixedView{s.View()}
		s.lead(func() {
			s.want("d1 d2 / d3")
			s.register(registration(3))
			s.want("d1 d2 d3 / ")
		})
	})
}

// The voter count follows its setting. Changes are far enough apart for leases granted under the
// previous configuration to expire.
func TestFiveVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeCluster(t)
		count := func(n string) {
			s.apply(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "brokers", Name: state.AllBrokers, ZnodeVersion: -1,
				Entries: []*statepb.ConfigEntry{{Name: state.VoterCount, Value: n}}}}})
		}
		for n := int32(2); n <= 6; n++ {
			s.set(raftmeta.Server{ID: id.DirectoryID(fmt.Sprint("d", n)), Addr: fmt.Sprint("h:", n)}, n <= 3)
			s.register(registration(n))
		}
		s.lead(func() {
			s.want("d1 d2 d3 / d4 d5 d6")
			count("5")
			s.want("d1 d2 d3 d4 d5 / d6")
			s.change(func() { s.down["d2"] = true })
			count("3")
			s.want("d1 d3 d4 / d2 d5 d6")
		})
		for i, at := range s.changes[1:] {
			if at.Sub(s.changes[i]) < lease.FenceAfter {
				t.Errorf("the voters changed twice within %v", at.Sub(s.changes[i]))
			}
		}
		if len(s.changes) != 4 {
			t.Errorf("%d voter changes, want 4", len(s.changes))
		}
	})
}

// A member that never registered does not block its address. A lost voter is removed when a new node
// joins with its broker ID and --replace.
func TestJoinReplacesLostMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeCluster(t)
		s.lead(func() {
			for _, d := range []string{"d2", "again", "once more"} {
				r := registration(2)
				r.DirectoryId = d
				if err := s.q.Join(t.Context(), r); err != nil || s.roles() != "d1 / "+d {
					t.Fatal(s.roles(), err)
				}
			}
			if err := s.q.Join(t.Context(), registration(3)); err != nil {
				t.Fatal(err)
			}
			r := registration(2)
			r.DirectoryId = "once more"
			epoch := s.register(r).Epoch
			s.register(registration(3))
			s.want("d1 once more d3 / ")
			s.apply(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{Broker: 2, Epoch: epoch}}})
			r = registration(4) // at another address
			r.WantedId, r.Replace = 2, true
			if err := s.q.Join(t.Context(), r); err != nil {
				t.Fatal(err)
			}
			s.want("d1 d3 / d4")
			s.register(r)
			s.want("d1 d3 d4 / ")
		})
	})
}

// An offline non-voter stays a member when another node takes its address, because it may return
// elsewhere with its replicas.
func TestMemberSurvivesAddressReuse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeCluster(t)
		s.lead(func() {
			if err := s.q.Join(t.Context(), registration(2)); err != nil {
				t.Fatal(err)
			}
			epoch := s.register(registration(2)).Epoch
			s.apply(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{Broker: 2, Epoch: epoch}}})
			next := registration(3)
			next.Cluster.Port = 2
			if err := s.q.Join(t.Context(), next); err != nil {
				t.Fatal(err)
			}
			s.want("d1 / d2 d3")
			back := registration(2)
			back.Nonce, back.Cluster.Port = "y", 77
			s.register(back)
			s.want("d1 / d2 d3")
			if m := s.Members()[1]; m.Addr != "h:77" {
				t.Errorf("%+v", m)
			}
		})
	})
}

// Another node replaces an unregistered voter, which stays a non-voter while it runs.
func TestUnregisteredVoterLosesItsVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeCluster(t)
		var epoch uint64
		for n := int32(2); n <= 3; n++ {
			s.set(raftmeta.Server{ID: id.DirectoryID(fmt.Sprint("d", n)), Addr: fmt.Sprint("h:", n)}, true)
			epoch = s.register(registration(n)).Epoch
		}
		s.lead(func() {
			s.apply(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{Broker: 3, Epoch: epoch}}})
			s.want("d1 d2 d3 / ")
			s.apply(&statepb.Command{Body: &statepb.Command_UnregisterBroker{UnregisterBroker: &statepb.UnregisterBroker{Broker: 3}}})
			s.want("d1 d2 / d3")
			if err := s.q.Join(t.Context(), registration(4)); err != nil {
				t.Fatal(err)
			}
			s.register(registration(4))
			s.want("d1 d2 d4 / d3")
			back := registration(3)
			back.Nonce = "y"
			s.register(back)
			s.want("d1 d2 d4 / d3")
		})
	})
}

// An unregistered node is removed from the Raft configuration once it is down. It is added back
// when gossip finds it, even at another member's address.
func TestUnregisteredNodeIsDismissed(t *testing.T) {
	for _, addr := range []string{"h:3", "h:2"} {
		synctest.Test(t, func(t *testing.T) {
			s := newFakeCluster(t)
			var epoch uint64
			for n := int32(2); n <= 3; n++ {
				s.set(raftmeta.Server{ID: id.DirectoryID(fmt.Sprint("d", n)), Addr: fmt.Sprint("h:", n)}, true)
				epoch = s.register(registration(n)).Epoch
			}
			s.lead(func() {
				s.apply(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{Broker: 3, Epoch: epoch}}})
				s.apply(&statepb.Command{Body: &statepb.Command_UnregisterBroker{UnregisterBroker: &statepb.UnregisterBroker{Broker: 3}}})
				s.want("d1 d2 / d3") // d3 still responds
				s.change(func() { s.down["d3"] = true })
				s.want("d1 d2 / ")
				s.change(func() {
					s.gossiped = []raftmeta.Server{{ID: "d2", Addr: "h:2"}, {ID: "d3", Addr: addr}, {ID: "unknown", Addr: "h:9"}}
				})
				s.q.Look()
				s.want("d1 d2 / ")
				s.change(func() { delete(s.down, "d3") })
				s.want("d1 d2 / d3")
				back := registration(3)
				back.Nonce = "y"
				s.register(back)
				s.want("d1 d2 d3 / ")
			})
		})
	}
}

// A voter that stays down is replaced if there is a candidate, and returns as a non-voter.
func TestLostVoterIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeCluster(t)
		s.q.cfg.ReplaceAfter = 10 * time.Minute
		epochs := map[int32]uint64{}
		for n := int32(2); n <= 3; n++ {
			s.set(raftmeta.Server{ID: id.DirectoryID(fmt.Sprint("d", n)), Addr: fmt.Sprint("h:", n)}, true)
			epochs[n] = s.register(registration(n)).Epoch
		}
		dies := func(n int32) {
			s.change(func() { s.down[id.DirectoryID(fmt.Sprint("d", n))] = true })
			s.apply(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{Broker: n, Epoch: epochs[n]}}})
		}
		s.lead(func() {
			dies(3)
			time.Sleep(time.Hour)
			s.want("d1 d2 d3 / ") // there is no candidate
			if err := s.q.Join(t.Context(), registration(4)); err != nil {
				t.Fatal(err)
			}
			s.register(registration(4))
			s.want("d1 d2 d4 / d3")
			s.change(func() { delete(s.down, "d3") })
			back := registration(3)
			back.Nonce = "y"
			s.register(back)
			s.want("d1 d2 d4 / d3")

			dies(2)
			time.Sleep(9 * time.Minute)
			s.want("d1 d2 d4 / d3")
			time.Sleep(2 * time.Minute)
			s.want("d1 d3 d4 / d2")
		})
	})
}

// A fenced voter that responds but applies no entries counts as down. One that keeps applying
// entries does not, however long it takes to open its replicas.
func TestStalledVoterIsReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		applied func(newest id.Index, since time.Duration) id.Index
		dies    bool // d2 fails a minute before d3 is due to be replaced
		want    string
	}{
		"stalled":               {applied: func(id.Index, time.Duration) id.Index { return 2 }, want: "d1 d2 d4 / d3"},
		"caught up":             {applied: func(newest id.Index, _ time.Duration) id.Index { return newest }, want: "d1 d2 d3 / d4"},
		"catching up":           {applied: func(_ id.Index, since time.Duration) id.Index { return id.Index(since / (4 * time.Minute)) }, want: "d1 d2 d3 / d4"},
		"needed for the quorum": {applied: func(id.Index, time.Duration) id.Index { return 2 }, dies: true, want: "d1 d2 d3 / d4"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newFakeCluster(t)
				s.q.cfg.ReplaceAfter = 10 * time.Minute
				epochs := map[int32]uint64{}
				for n := int32(2); n <= 4; n++ {
					s.set(raftmeta.Server{ID: id.DirectoryID(fmt.Sprint("d", n)), Addr: fmt.Sprint("h:", n)}, n <= 3)
					epochs[n] = s.register(registration(n)).Epoch
				}
				begun := time.Now()
				s.q.cfg.Ask = func(ctx context.Context, at id.DirectoryID, others []raftmeta.Server) (Reached, error) {
					r, err := s.ask(ctx, at, others)
					r.Index = s.View().Index()
					if at == "d3" {
						r.Index = c.applied(r.Index, time.Since(begun))
					}
					return r, err
				}
				s.lead(func() {
					s.apply(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{Broker: 3, Epoch: epochs[3]}}})
					time.Sleep(9 * time.Minute)
					s.want("d1 d2 d3 / d4")
					s.change(func() { s.down["d2"] = c.dies })
					time.Sleep(2 * time.Minute)
					s.want(c.want)
				})
			})
		})
	}
}

// The Raft configuration tracks address changes, because voters have no other addresses after a
// full cluster restart.
func TestMovedMemberIsReaddressed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeCluster(t)
		s.lead(func() {
			moved := registration(1)
			moved.Nonce, moved.Cluster.Port = "y", 77
			s.register(moved)
			s.want("d1 / ")
			if m := s.Members()[0]; m.Addr != "h:77" || !m.Voter {
				t.Errorf("%+v", m)
			}
		})
	})
}

// Groups have no coordinator while the leader is loading its logs. Unless it finishes soon, it
// transfers leadership to a serving voter with an intact log, if there is one.
func TestStartingLeaderStepsDown(t *testing.T) {
	for name, c := range map[string]struct {
		closed, blocked []string
		lostEntries     id.DirectoryID
		opens           time.Duration // 0: not during the test
		next            id.DirectoryID
	}{
		"both followers serve":                   {closed: []string{"d1"}, next: "d2"},
		"one follower serves":                    {closed: []string{"d1", "d2"}, next: "d3"},
		"nobody serves":                          {closed: []string{"d1", "d2", "d3"}},
		"the leader serves":                      {},
		"the leader starts serving in time":      {closed: []string{"d1"}, opens: maxStartupWait / 2},
		"the serving voter lost entries":         {closed: []string{"d1", "d2"}, lostEntries: "d3"},
		"one of two serving voters lost entries": {closed: []string{"d1"}, lostEntries: "d2", next: "d3"},
		"the serving voter is isolated":          {closed: []string{"d1", "d2"}, blocked: []string{"d3>d1", "d3>d2"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newFakeCluster(t)
				for _, n := range []int32{2, 3} {
					s.set(raftmeta.Server{ID: id.DirectoryID(fmt.Sprint("d", n)), Addr: fmt.Sprint("h:", n)}, true)
					s.register(registration(n))
				}
				for _, x := range c.closed {
					s.closed[id.DirectoryID(x)] = true
				}
				for _, x := range c.blocked {
					s.blocked[x] = true
				}
				s.lostEntries = c.lostEntries
				s.lead(func() {
					if c.opens > 0 {
						time.Sleep(c.opens)
						s.change(func() { s.closed["d1"] = false })
					}
					time.Sleep(4 * surveyMaxInterval)
					synctest.Wait()
					s.change(func() {
						if s.transferredTo != c.next {
							t.Errorf("the next leader is %q, want %q", s.transferredTo, c.next)
						}
					})
				})
			})
		})
	}
}

// A leader that the other voters cannot reach transfers leadership to a reachable one, if any.
func TestUnreachableLeaderStepsDown(t *testing.T) {
	for name, c := range map[string]struct {
		blocked, down, closed []string
		addressProblem        string
		next                  id.DirectoryID
		waits                 bool // Stays is false, but d1 leads until another voter serves
	}{
		"healthy":                                        {},
		"leader unreachable":                             {blocked: []string{"d2>d1", "d3>d1"}, next: "d2"},
		"one follower reaches the leader":                {blocked: []string{"d2>d1"}},
		"one follower is down":                           {down: []string{"d3"}},
		"the only live follower reaches no voter":        {blocked: []string{"d2>d1"}, down: []string{"d3"}},
		"leader unreachable, d2 reaches no voter":        {blocked: []string{"d2>d1", "d3>d1", "d2>d3"}, next: "d3"},
		"wrong advertised address, reachable at another": {addressProblem: "no such host", down: []string{"d3"}, next: "d2"},
		"no follower reaches any voter":                  {blocked: []string{"d2>d1", "d3>d1", "d2>d3", "d3>d2"}},
		"wrong advertised address, one follower serves":  {addressProblem: "no such host", closed: []string{"d2"}, next: "d3"},
		"wrong advertised address, no follower serves":   {addressProblem: "no such host", closed: []string{"d2", "d3"}, waits: true}, // they would transfer leadership back
		"leader unreachable, one follower serves":        {blocked: []string{"d2>d1", "d3>d1"}, closed: []string{"d2"}, next: "d3"},
		"leader unreachable, no follower serves":         {blocked: []string{"d2>d1", "d3>d1"}, closed: []string{"d2", "d3"}, next: "d2"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newFakeCluster(t)
				for _, n := range []int32{2, 3} {
					s.set(raftmeta.Server{ID: id.DirectoryID(fmt.Sprint("d", n)), Addr: fmt.Sprint("h:", n)}, true)
					s.register(registration(n))
				}
				for _, x := range c.blocked {
					s.blocked[x] = true
				}
				for _, x := range c.down {
					s.down[id.DirectoryID(x)] = true
				}
				for _, x := range c.closed {
					s.closed[id.DirectoryID(x)] = true
				}
				s.addressProblem = c.addressProblem
				s.lead(func() {
					if s.q.Stays() != (c.next == "" && !c.waits) {
						t.Errorf("stays: %v", s.q.Stays())
					}
					time.Sleep(5 * time.Second)
					synctest.Wait()
					s.change(func() {
						if s.transferredTo != c.next {
							t.Errorf("the next leader is %q, want %q", s.transferredTo, c.next)
						}
					})
				})
			})
		})
	}
}

// A leader with a wrong advertised address leads until another voter serves. Meanwhile Stays is
// false, which keeps it from registering that address.
func TestMisadvertisedLeaderWaitsForSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeCluster(t)
		for _, n := range []int32{2, 3} {
			d := id.DirectoryID(fmt.Sprint("d", n))
			s.set(raftmeta.Server{ID: d, Addr: fmt.Sprint("h:", n)}, true)
			s.register(registration(n))
			s.closed[d] = true
		}
		s.addressProblem = "no such host"
		s.lead(func() {
			time.Sleep(time.Minute)
			synctest.Wait()
			if s.q.Stays() {
				t.Error("Stays is true despite the wrong address")
			}
			s.change(func() {
				if s.transferredTo != "" {
					t.Errorf("leadership moved to %s, which is not serving", s.transferredTo)
				}
				s.closed["d3"] = false
			})
			time.Sleep(4 * surveyMaxInterval)
			synctest.Wait()
			s.change(func() {
				if s.transferredTo != "d3" {
					t.Errorf("the next leader is %q, want d3", s.transferredTo)
				}
			})
		})
	})
}
