package raftmeta

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// recoveredOn has three nodes that do not run, and recovers some in turn. The first one lacks the last three of six writes.
func recoveredOn(t *testing.T, recovered ...int) *damagedCluster {
	c := smallWounded(t, 3)
	c.write(3)
	c.converge()
	c.stop(c.ids[0])
	c.write(3)
	c.converge()
	c.stopAll()
	for _, k := range recovered {
		x := c.ids[k]
		r, err := OpenRemains(c.dirs[x], quiet())
		must(t, err)
		must(t, r.Recover(Server{ID: id.DirectoryID(x), Addr: c.addr[x]}))
		must(t, r.Close())
	}
	return c
}

// The one that starts second follows the first, whichever was recovered later. What the first has ordered meanwhile stays.
func TestRecoveredNodeFollowsAClusterThatGoesOn(t *testing.T) {
	for name, recovered := range map[string][]int{"it was recovered earlier": {0, 1}, "it was recovered later": {1, 0}, "the others were not lost": {0}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := recoveredOn(t, recovered...)
			c.tune = func(k *Config) { k.HeartbeatTimeout = 3 * time.Second } // a busy machine must not depose the leader
			c.start(c.ids[1], nil)
			c.start(c.ids[2], nil)
			c.write(2)
			late := c.start(c.ids[0], nil)
			eventually(t, "it ends, and says why", func() bool { return late.Err() != nil })
			c.revive()
			if former := c.node(c.ids[0]).FormerMembers(); len(former) != len(c.ids) || former[1].Addr == "" {
				t.Errorf("it has dropped its log, and knows of the others only %v", former)
			}
			c.check()
		})
	}
}

// Neither leads before they have met. The newer metadata goes on.
func TestNewerOfTwoRecoveredNodesGoesOn(t *testing.T) {
	t.Parallel()
	c := recoveredOn(t, 1, 0)
	met := make(chan struct{})
	tune := c.tune
	c.tune = func(k *Config) { tune(k); k.Peers = heldPeers{k.Peers, met} }
	c.start(c.ids[0], nil)
	c.start(c.ids[1], nil)
	close(met)
	c.start(c.ids[2], nil)
	c.check()
}

// Both have led before they meet. One's metadata goes, and all nodes end with the other's.
func TestRecoveredNodesThatMeetLateAgree(t *testing.T) {
	for _, higher := range []int{0, 1} { // whose term is
		t.Run([]string{"the earlier one leads", "the later one leads"}[higher], func(t *testing.T) {
			t.Parallel()
			c := recoveredOn(t, 0)
			earlier, later := c.ids[0], c.ids[1]
			r, err := OpenRemains(c.dirs[later], quiet())
			must(t, err)
			r.state.Resume(0, 0, time.Now().Add(time.Minute-(state.IndexLeap>>20)*time.Second)) // so that it counts from a minute further on than the first
			must(t, r.Recover(Server{ID: id.DirectoryID(later), Addr: c.addr[later]}))
			must(t, r.Close())
			s, err := openStores(c.dirs[c.ids[higher]], vfs.OS(), walSegmentBytes, quiet(), nil)
			must(t, err)
			must(t, s.ballot.update(func(p *ballotPaper) { p.Term += 1 << 20 }))
			must(t, s.close())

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

// The lost voters are back, learn the new term, and elect a leader in a later one. What was ordered since the recovery stays.
func TestLostVotersDoNotUndoARecovery(t *testing.T) {
	t.Parallel()
	c := recoveredOn(t, 2)
	recovered, lost := c.ids[2], c.ids[:2]
	n := c.start(recovered, nil)
	c.write(2)
	c.m.isolate(recovered, c.ids)
	for _, x := range lost {
		c.start(x, nil)
	}
	leads := func() uint64 { return max(c.node(lost[0]).leaderTerm(), c.node(lost[1]).leaderTerm()) }
	c.until("the lost voters have a leader", func() bool { return leads() > 0 })
	term := n.stores.ballot.paper().Term
	c.m.mu.Lock()
	for _, x := range lost { // they reach it before it reaches them
		delete(c.m.cuts, [2]string{x, recovered})
	}
	c.m.mu.Unlock()
	c.until("their leader of a later term has spoken to it", func() bool {
		return leads() > term && (n.Leader().ID != n.cfg.ID && n.Leader().ID != "" || n.recall.bygone.Load() != nil)
	})
	c.m.heal()
	c.until("all follow one", func() bool {
		return !slices.ContainsFunc(c.up(), func(o *testNode) bool { return o.Leader().ID == "" || o.Leader() != c.node(recovered).Leader() })
	})
	c.check()
}

// heldPeers makes no call before a channel is closed.
type heldPeers struct {
	Peers
	until <-chan struct{}
}

func (p heldPeers) Call(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error) {
	<-p.until
	return p.Peers.Call(context.WithoutCancel(ctx), to, method, payload)
}
