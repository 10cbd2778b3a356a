package raftmeta

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
)

// The library limits memory in entries, each of up to 1 MiB. Its automatic snapshots must be off.
func TestRaftLimits(t *testing.T) {
	k := (&Node{cfg: Config{Logger: rafttest.DiscardLogger()}.withDefaults()}).raftConfig(nil)
	if k.MaxAppendEntries != 256 || storage.CachedEntries != 256 || entryTarget != 64<<10 || entryMax != 1<<20 {
		t.Errorf("%d entries a message, %d cached, entries of %d to %d bytes", k.MaxAppendEntries, storage.CachedEntries, entryTarget, entryMax)
	}
	if k.SnapshotThreshold < 1<<60 || k.SnapshotInterval < 24*time.Hour {
		t.Errorf("raft takes snapshots by itself: after %d entries, every %v", k.SnapshotThreshold, k.SnapshotInterval)
	}
	if d := (Config{}).withDefaults(); d.SnapshotBytes != 4<<20 || d.TrailingBytes != 32<<20 || d.HeartbeatTimeout != 800*time.Millisecond || d.Lease != 800*time.Millisecond {
		t.Errorf("defaults %+v", d)
	}
}

// A snapshot is due after the log grows by twice the last one's size, which bounds write
// amplification.
func TestSnapshotsWaitForTwiceTheirSize(t *testing.T) {
	c := newCluster(t, 1, func(k *Config) { k.SnapshotBytes = 1 << 10 })
	c.bootstrapState()
	n := c.leader()
	c.register(n)
	big := createZnode("/big", false)
	big.GetCreateZnode().Data = make([]byte, 200<<10)
	_, err := n.Proposer.Propose(c.ctx(), big)
	rafttest.Must(t, err)
	rafttest.Must(t, n.snapshots.take())
	m, err := n.stores.Snapshots.List()
	rafttest.Must(t, err)
	if got, want := n.snapshots.threshold.Load(), 2*m[0].Size; got != want || m[0].Size < 200<<10 {
		t.Errorf("the next snapshot is due after %d bytes of log; the last one has %d", got, m[0].Size)
	}
}

// An isolated voter must not raise its term. The library silently disables pre-vote if the
// transport lacks it.
func TestCutOffVoterRaisesNoTerm(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, func(k *Config) { k.HeartbeatTimeout = 200 * time.Millisecond })
	f := c.follower()
	c.m.isolate(f.id, c.ids)
	r := f.inst.Load().r
	candidate := func() bool { return r.State() == raft.Candidate }
	rafttest.Eventually(t, "the isolated voter campaigns", candidate)
	term := r.CurrentTerm()
	time.Sleep(10 * f.cfg.HeartbeatTimeout)   // allow several election timeouts
	if now := r.CurrentTerm(); now > term+1 { // one election may have begun before it was cut off
		t.Errorf("an isolated voter went from term %d to %d", term, now)
	}
}

// Neither a leader nor a node outside the voter set collects promises.
func TestNonvoterStartsNoEarlyElection(t *testing.T) {
	c := newCluster(t, 1, nil)
	n := c.leader()
	f := n.EarlyElection.raftStatus()
	ask := candidacy{term: f.term, lastTerm: f.lastTerm, lastIndex: f.lastIndex, dead: "d"}
	if n.EarlyElection.collectPromises(t.Context(), ask) {
		t.Error("a leader collected promises for an early election")
	}
	nonMember := &Node{cfg: Config{ID: id.DirectoryID("o")}}
	nonMember.EarlyElection = &EarlyElection{n: nonMember}
	nonMember.inst.Store(n.inst.Load())
	if nonMember.EarlyElection.collectPromises(t.Context(), ask) {
		t.Error("a non-voter collected promises for an early election")
	}
}
