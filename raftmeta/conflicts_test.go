package raftmeta

import (
	"context"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// recoveredOn returns three stopped nodes, after running `cluster recover` on the given ones. The
// first node lacks the last three of six writes.
func recoveredOn(t *testing.T, level uint32, recovered ...int) *damagedCluster {
	c := smallDamagedCluster(t, 3)
	_, err := c.leader().Proposer.ProposeRaw(c.ctx(), &statepb.Command{Body: &statepb.Command_RaiseLevel{RaiseLevel: &statepb.RaiseLevel{Level: level}}})
	rafttest.Must(t, err)
	c.write(3)
	c.converge()
	c.stop(c.ids[0])
	c.write(3)
	c.converge()
	c.stopAll()
	for _, k := range recovered {
		c.recover(c.ids[k], 0)
	}
	return c
}

// recover runs `cluster recover` on a node whose clock is fast by the given duration.
func (c *damagedCluster) recover(x string, ahead time.Duration) {
	r, err := OpenRemains(c.dirs[x], rafttest.DiscardLogger())
	rafttest.Must(c.t, err)
	rafttest.Must(c.t, r.recoverAt(Server{ID: id.DirectoryID(x), Addr: c.addr[x]}, time.Now().Add(ahead)))
	rafttest.Must(c.t, r.Close())
}

// raiseTerm gives a stopped node a higher term than the others.
func (c *damagedCluster) raiseTerm(x string) {
	s, err := storage.Open(storage.Options{Dir: c.dirs[x]})
	rafttest.Must(c.t, err)
	rafttest.Must(c.t, s.State.Update(func(p *storage.Record) { p.Term += 1 << 20 }))
	rafttest.Must(c.t, s.Close())
}

// The node that starts second follows the first, regardless of recovery order. The first one's
// writes survive.
func TestRecoveredNodeJoinsRunningCluster(t *testing.T) {
	for name, recovered := range map[string][]int{"joiner recovered first": {0, 1}, "joiner recovered last": {1, 0}, "original quorum survives": {0}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := recoveredOn(t, state.MaxLevel, recovered...)
			c.tune = func(k *Config) { k.HeartbeatTimeout = 3 * time.Second } // a busy machine must not depose the leader
			c.start(c.ids[1], nil)
			c.start(c.ids[2], nil)
			c.write(2)
			late := c.start(c.ids[0], nil)
			rafttest.Eventually(t, "the node stops with the reason", func() bool { return late.Err() != nil })
			c.revive()
			if former := c.node(c.ids[0]).Recovery.FormerMembers(); len(former) != len(c.ids) || former[1].Addr == "" {
				t.Errorf("after discarding its log, the node remembers only the members %v", former)
			}
			c.check()
		})
	}
}

// A recovery takes its term from the clock, so a discarded one can leave a non-voter many terms ahead of the cluster.
func TestDiscardedRecoveryWithAFastClockRejoins(t *testing.T) {
	t.Parallel()
	c := recoveredOn(t, state.MaxLevel, 1)
	c.recover(c.ids[0], 24*time.Hour)
	c.start(c.ids[1], nil)
	c.start(c.ids[2], nil)
	c.write(2)
	late := c.start(c.ids[0], nil)
	rafttest.Eventually(t, "it exits to discard its log", func() bool { return late.Err() != nil })
	c.check()
}

// If two recovered nodes meet before either leads, the newer metadata wins.
func TestNewerOfTwoRecoveredNodesWins(t *testing.T) {
	t.Parallel()
	c := recoveredOn(t, state.MaxLevel, 1, 0)
	met := make(chan struct{})
	tune := c.tune
	c.tune = func(k *Config) { tune(k); k.Peers = heldPeers{k.Peers, met} }
	c.start(c.ids[0], nil)
	c.start(c.ids[1], nil)
	close(met)
	c.start(c.ids[2], nil)
	c.check()
}

// Both nodes lead before they meet, at a feature level without recovery history. All nodes converge
// on the metadata of one.
func TestRecoveredNodesThatMeetLateAgree(t *testing.T) {
	for _, higher := range []int{0, 1} { // the node with the higher term
		t.Run([]string{"the earlier recovery leads", "the later recovery leads"}[higher], func(t *testing.T) {
			t.Parallel()
			c := recoveredOn(t, state.RecoveriesLevel-1, 0)
			earlier, later := c.ids[0], c.ids[1]
			c.recover(later, time.Minute)
			c.raiseTerm(c.ids[higher])
			c.m.isolate(earlier, c.ids)
			a, b := c.start(earlier, nil), c.start(later, nil)
			c.until("both lead", func() bool { return a.leaderTerm() > 0 && b.leaderTerm() > 0 })
			c.m.heal()
			c.start(c.ids[2], nil)
			c.until("one leads", func() bool {
				return c.node(earlier).Leader().ID != "" && c.node(earlier).Leader() == c.node(later).Leader()
			})
			c.acked = c.acked[:3]
			c.check()
		})
	}
}

// Both nodes lead before they meet. Those of the earlier recovery stop, and keep their data until
// an operator chooses.
func TestOperatorChoosesBetweenTwoRecoveries(t *testing.T) {
	for name, with := range map[string]struct {
		higher     int  // the node with the higher term
		snapshot   bool // a snapshot is the first message
		keepsFirst bool // the operator chooses the earlier recovery
	}{
		"earlier recovery has the higher term":    {higher: 0},
		"later recovery has the higher term":      {higher: 1, keepsFirst: true},
		"snapshot arrives before any peer report": {higher: 1, snapshot: true, keepsFirst: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := recoveredOn(t, state.MaxLevel, 0)
			earlier, later, follower := c.ids[0], c.ids[1], c.ids[2]
			c.recover(later, time.Minute)
			c.raiseTerm(c.ids[with.higher])
			c.acked = c.acked[:3]
			c.start(earlier, nil)
			c.start(follower, nil)
			c.write(2)
			c.converge()

			c.m.isolate(later, c.ids)
			tune := c.tune
			if with.snapshot {
				c.tune = func(k *Config) { tune(k); k.Peers = mutePeers{k.Peers} }
			}
			b := c.start(later, nil)
			c.tune = tune
			rafttest.Eventually(t, "both lead", func() bool { return b.leaderTerm() > 0 })
			c.m.heal()
			for _, x := range []string{earlier, follower} {
				n := c.node(x)
				rafttest.Eventually(t, x+" stops", func() bool { return n.Err() != nil })
				if _, kept := n.View().Znode(c.acked[4]); !kept || !strings.Contains(n.Err().Error(), "was run twice") {
					t.Fatalf("%s has its metadata: %t; error: %v", x, kept, n.Err())
				}
				if !with.snapshot {
					wantNoHarmFrom(t, n.Node, b.Node)
				}
				c.stop(x)
				again, err := New(n.cfg)
				rafttest.Must(t, err)
				if err := again.Start(); err == nil || !strings.Contains(err.Error(), storage.AcceptLossFile) {
					t.Fatalf("%s at its next start: %v", x, err)
				}
			}
			if b.Err() != nil {
				t.Fatalf("the node of the later recovery stopped too: %v", b.Err())
			}
			c.stop(later)

			acceptLoss := func(x string) {
				rafttest.Must(t, os.WriteFile(filepath.Join(c.dirs[x], storage.AcceptLossFile), nil, 0o600))
			}
			if with.keepsFirst {
				c.recover(earlier, 0)
				a := c.start(earlier, nil)
				rafttest.Eventually(t, "the node of the earlier recovery leads again", func() bool { return a.leaderTerm() > 0 })
				b := c.start(later, nil)
				rafttest.Eventually(t, "the node of the later recovery stops", func() bool { return b.Err() != nil })
				c.stop(later)
				acceptLoss(later)
			} else {
				c.acked = c.acked[:3]
				acceptLoss(earlier)
				c.start(earlier, nil)
			}
			acceptLoss(follower)
			c.start(later, nil)
			c.start(follower, nil)
			c.check()
		})
	}
}

// wantNoHarmFrom checks that the loser of a conflict cannot overwrite the winner's log, although it
// may briefly remain leader, even in a higher term.
func wantNoHarmFrom(t *testing.T, yielded, other *Node) {
	t.Helper()
	m := yielded.Recovery.report()
	m.LeaderTerm = math.MaxUint64
	if other.Recovery.local().DivergesFromLeader(other.stores.Log.Snapshot(), m) {
		t.Errorf("%s would discard its log for that of %s, which lost the conflict", other.cfg.ID, yielded.cfg.ID)
	}
	if other.Recovery.mayInstall(yielded.cfg.ID) == nil {
		t.Errorf("%s accepts a snapshot from %s, which lost the conflict", other.cfg.ID, yielded.cfg.ID)
	}
}

// An operator chooses a side by recovering it again. The choice holds even if the other side starts
// first.
func TestChosenRecoveryStaysWhoeverStartsFirst(t *testing.T) {
	t.Parallel()
	c := recoveredOn(t, state.MaxLevel, 0)
	chosen, other := c.ids[0], c.ids[1]
	c.recover(other, time.Minute)
	c.recover(chosen, 0)
	b := c.start(other, nil)
	rafttest.Eventually(t, "the other one leads", func() bool { return b.leaderTerm() > 0 })
	a := c.start(chosen, nil)
	rafttest.Eventually(t, "either node stops", func() bool { return a.Err() != nil || b.Err() != nil })
	if a.Err() != nil {
		t.Fatalf("the chosen node stopped: %v", a.Err())
	}
	c.stop(other)
}

// The lost voters return and elect a leader in a later term. Writes since the recovery survive.
func TestLostVotersDoNotUndoARecovery(t *testing.T) {
	t.Parallel()
	c := recoveredOn(t, state.MaxLevel, 2)
	recovered, lost := c.ids[2], c.ids[:2]
	n := c.start(recovered, nil)
	c.write(2)
	c.m.isolate(recovered, c.ids)
	for _, x := range lost {
		c.start(x, nil)
	}
	leads := func() uint64 { return max(c.node(lost[0]).leaderTerm(), c.node(lost[1]).leaderTerm()) }
	c.until("the lost voters have a leader", func() bool { return leads() > 0 })
	term := n.stores.State.Load().Term
	c.m.mu.Lock()
	for _, x := range lost { // restore only the links to the recovered node
		delete(c.m.cuts, [2]string{x, recovered})
	}
	c.m.mu.Unlock()
	c.until("their leader contacts the recovered node in a later term", func() bool {
		return leads() > term && (n.Leader().ID != n.cfg.ID && n.Leader().ID != "" || n.Recovery.rejected.Load() != nil)
	})
	c.m.heal()
	c.until("all nodes follow the same leader", func() bool {
		return !slices.ContainsFunc(c.up(), func(o *testNode) bool { return o.Leader().ID == "" || o.Leader() != c.node(recovered).Leader() })
	})
	// A heartbeat does not show a log, so that may still be the lost voters' leader, whose writes are set aside.
	c.until("every node has the recovered metadata", func() bool {
		return !slices.ContainsFunc(c.up(), func(o *testNode) bool { return len(o.View().Recoveries()) == 0 })
	})
	c.check()
}

// heldPeers blocks all calls until a channel is closed.
type heldPeers struct {
	Peers
	until <-chan struct{}
}

func (p heldPeers) Call(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error) {
	<-p.until
	return p.Peers.Call(context.WithoutCancel(ctx), to, method, payload)
}

func (p heldPeers) CallProbe(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error) {
	return p.Call(ctx, to, method, payload)
}

func (p heldPeers) CallOnce(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error) {
	return p.Call(ctx, to, method, payload)
}

// mutePeers fails every call with a timeout.
type mutePeers struct{ Peers }

func (mutePeers) Call(context.Context, id.DirectoryID, string, []byte) ([]byte, error) {
	return nil, os.ErrDeadlineExceeded
}

func (p mutePeers) CallProbe(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error) {
	return p.Call(ctx, to, method, payload)
}

func (p mutePeers) CallOnce(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error) {
	return p.Call(ctx, to, method, payload)
}

// A heartbeat does not show the leader's log end, so the rejection is remembered for that leader's term.
func TestLeaderFromBeforeARecoveryIsRejectedForItsTerm(t *testing.T) {
	for voter, votes := range map[id.DirectoryID]bool{"a": true, "z": false} {
		n := unstarted(t)
		openStores(t, n)
		rafttest.Must(t, n.stores.State.Update(func(r *storage.Record) { r.Term = 5 }))
		end := storage.EntryID{Index: state.IndexLeap, Term: 5}
		rafttest.Must(t, n.stores.Replace(end, configuration([]Server{{voter, "x"}}), strings.NewReader("state")))
		for _, step := range []struct {
			name, leader string
			term, logEnd uint64
			rejected     bool // by a voter; a non-voter follows any leader
		}{
			{"a heartbeat", "b", 6, 0, false},
			{"a deposed leader", "b", 4, 10, false},
			{"a log of the recovery", "b", 6, end.Index, false},
			{"an older log", "b", 6, 10, true},
			{"its next heartbeat", "b", 6, 0, true},
			{"the recovered leader of that term", "c", 6, 0, false},
			{"its heartbeat in a later term", "b", 7, 0, false},
		} {
			header := raft.RPCHeader{ID: []byte(step.leader)}
			request := &raft.AppendEntriesRequest{RPCHeader: header, Term: step.term, PrevLogEntry: step.logEnd}
			err := n.Recovery.admit(request)
			if errors.Is(err, errPredatesRecovery) != (step.rejected && votes) {
				t.Errorf("voter %t, %s: %v", votes, step.name, err)
			}
		}
	}
}
