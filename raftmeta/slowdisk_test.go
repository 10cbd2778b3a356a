package raftmeta

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// Nothing reads the port here, as when Raft's main loop is syncing. Raft's own handler must stay unused (hashicorp/raft #695).
func TestHeartbeatsDoNotWaitForTheMainLoop(t *testing.T) {
	from, to, addr := pair(t)
	to.SetHeartbeatHandler(func(r raft.RPC) {
		t.Error("a heartbeat reached Raft outside its main loop")
		r.Respond(&raft.AppendEntriesResponse{}, nil)
	})
	for range 5 {
		var r raft.AppendEntriesResponse
		must(t, from.net.AppendEntries("b", addr, &raft.AppendEntriesRequest{RPCHeader: from.header(), Term: 1}, &r))
		if !r.Success || r.Term != 1 {
			t.Fatalf("response %+v", r)
		}
	}
	if q := taken(t, to).Command.(*raft.AppendEntriesRequest); !isHeartbeat(q) || string(q.ID) != "a" {
		t.Errorf("the main loop received %+v", q)
	}
}

// withSyncHook calls before ahead of every sync of a node.
func withSyncHook(before func(node string)) func(*Config) {
	return func(k *Config) {
		k.FS = vfs.WithFaults(vfs.OS(), func(op vfs.Op) error {
			if op.Kind == vfs.OpSync {
				before(string(k.ID))
			}
			return nil
		})
	}
}

// Every sync outlasts the heartbeat timeout, the leader lease and rpcTimeout.
func TestSlowDisksElectALeaderAndCommit(t *testing.T) {
	t.Parallel()
	var delay atomic.Int64
	c := newCluster(t, 3, withSyncHook(func(string) { time.Sleep(time.Duration(delay.Load())) }))
	defer delay.Store(0)
	c.bootstrapState()
	c.converge()
	old := c.leader().id
	c.stop(old)
	delay.Store(int64(rpcTimeout * 6 / 5))
	c.register(c.up()[0])
}

func TestWithdrawnLeaderWithHungDiskIsReplaced(t *testing.T) {
	t.Parallel()
	var hung atomic.Value
	var blocked atomic.Bool
	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	defer release()
	c := newCluster(t, 3, withSyncHook(func(node string) {
		if hung.Load() == node {
			blocked.Store(true)
			<-released
		}
	}))
	c.bootstrapState()
	c.converge()
	old, other := c.leader(), c.follower()
	hung.Store(old.id)
	old.inst.Load().r.Barrier(0)
	eventually(t, "a sync hangs", blocked.Load)
	old.Withdraw(true)
	if _, err := old.ProveWith(c.ctx(), other.cfg.ID, other.Vote()); err == nil {
		t.Error("a withdrawn leader can grant leases")
	}
	c.register(other)
	release()
	old.Withdraw(false)
	c.register(old)
	c.converge()
}

func TestElectionTimeoutIsLongOnlyWhileTheCandidateCanWin(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, func(k *Config) { k.HeartbeatTimeout, k.ElectionTimeout = time.Minute, time.Hour })
	c.bootstrapState()
	c.converge()
	extended := func(n *testNode) bool { return n.inst.Load().r.ReloadableConfig().ElectionTimeout == time.Hour }
	eventually(t, "the winner has the short timeout", func() bool { return !extended(c.leader()) })
	n := c.follower()
	c.m.isolate(n.id, c.ids)
	i := n.inst.Load()
	eventually(t, "an election starts", func() bool { return i.p.timeoutNow(func() bool { return true }) })
	eventually(t, "the candidate has the long timeout", func() bool { return extended(n) })
	i.p.election.Load().voteRejected(i.r.CurrentTerm(), "other")
	if extended(n) {
		t.Error("a rejected candidate still has the long timeout")
	}
}

// Any request from a leader, such as a repeated commit notification, makes its follower reject pre-votes.
func TestWithdrawnNodeSendsNoRequests(t *testing.T) {
	from, to, addr := pair(t)
	var withdrawn atomic.Bool
	from.withdrawn = withdrawn.Load
	go func() {
		for {
			select {
			case r := <-to.Consumer():
				r.Respond(&raft.AppendEntriesResponse{Term: 1}, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	for step, want := range []bool{false, true, true, false} { // withdrawn on a pooled connection, then on a new one
		withdrawn.Store(want)
		if _, err := from.sendPush(raft.Server{ID: "b", Address: addr}, target{index: 7, term: 1}); (err != nil) != want {
			t.Errorf("step %d, withdrawn %v: error %v", step, want, err)
		}
	}
}
