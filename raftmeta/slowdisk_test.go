package raftmeta

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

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

// Every sync outlasts the heartbeat timeout, the leader lease and the request timeout.
func TestSlowDisksElectALeaderAndCommit(t *testing.T) {
	t.Parallel()
	var delay atomic.Int64
	c := newCluster(t, 3, withSyncHook(func(string) { time.Sleep(time.Duration(delay.Load())) }))
	defer delay.Store(0)
	c.bootstrapState()
	c.converge()
	old := c.leader().id
	c.stop(old)
	delay.Store(int64(1200 * time.Millisecond))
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
	rafttest.Eventually(t, "a sync hangs", blocked.Load)
	old.Withdraw(true)
	if _, err := old.Prover.ProveWith(c.ctx(), other.cfg.ID, other.Prover.Vote()); err == nil {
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
	rafttest.Eventually(t, "the winner has the short timeout", func() bool { return !extended(c.leader()) })
	n := c.follower()
	c.m.isolate(n.id, c.ids)
	i := n.inst.Load()
	rafttest.Eventually(t, "an election starts", func() bool { return i.transport.TimeoutNowIf(func() bool { return true }) })
	rafttest.Eventually(t, "the candidate has the long timeout", func() bool { return extended(n) })
}
