package raftmeta

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A returning follower catches up quickly on an idle cluster. The library's pipeline alone would
// send one message every second or two.
func TestReturnedFollowerCatchesUp(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, func(k *Config) { k.SnapshotBytes = 1 << 30 })
	c.bootstrapState()
	l, away := c.leader(), c.follower()
	c.register(l)
	c.stop(away.id)
	const entries = 30 * 16 // 16 of this size fill a message
	for i := range entries {
		create := createZnode(fmt.Sprintf("/n%d", i), false)
		create.GetCreateZnode().Data = make([]byte, 63<<10)
		r, err := l.Proposer.Propose(c.ctx(), create)
		rafttest.Must(t, err)
		if r.Code != statepb.Code_OK {
			t.Fatal(r)
		}
	}
	last := l.View().Index()
	begun := time.Now()
	back := c.start(away.id, nil)
	rafttest.Must(t, back.WaitIndex(c.ctx(), last))
	// The pipeline alone would need a commitTimeout for each of the 30 messages. Two in total are normal.
	if took := time.Since(begun); took > 25*commitTimeout {
		t.Errorf("%d entries took a follower %v", entries, took)
	}
}

// An idle follower usually learns of a commit well before CommitTimeout.
func TestPushReachesFollowers(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.bootstrapState()
	f := c.follower()
	c.register(f)
	fast, others := 0, 0
	for range 40 {
		start := time.Now()
		if _, err := f.Proposer.Propose(c.ctx(), createZnode("/p", true)); err != nil {
			t.Fatal(err)
		}
		if time.Since(start) < commitTimeout/2 {
			fast++
		}
		index, _ := f.Hash()
		for _, n := range c.up() {
			rafttest.Must(t, n.WaitIndex(c.ctx(), index))
		}
		if time.Since(start) < commitTimeout/2 {
			others++
		}
	}
	if fast < 20 || others < 20 {
		t.Errorf("only %d of 40 replies on a follower came before half of CommitTimeout, and %d were seen everywhere", fast, others)
	}
}

// A leader dies after sending an entry but before storing it. A quorum holds the entry, so the next
// leader commits it.
func TestAheadOutlivesItsLeader(t *testing.T) {
	t.Parallel()
	for range 10 {
		if aheadThenStop(t) {
			return
		}
	}
	t.Fatal("every attempt was disturbed by another entry or a leader change")
}

// aheadThenStop runs the scenario once. It returns false if the leader's log or term changed meanwhile.
func aheadThenStop(t *testing.T) bool {
	c := newCluster(t, 3, func(k *Config) { k.TickEvery = 10 * time.Second })
	c.bootstrapState()
	c.converge()
	l := c.leader()
	term, last := l.leaderTerm(), l.inst.Load().r.LastIndex()
	raw, err := encodeCommand(createZnode("/ahead", false), entryMax)
	rafttest.Must(t, err)
	entry := []*raft.Log{{Index: last + 1, Term: term, Type: raft.LogCommand, Data: appendCommand(nil, raw, 0)}}
	undisturbed := func() bool { return l.leaderTerm() == term && l.inst.Load().r.LastIndex() == last }
	rafttest.Eventually(t, "both followers store the entry", func() bool {
		if !undisturbed() {
			return true
		}
		l.inst.Load().transport.BeforeAppend(entry)
		n := 0
		for _, f := range c.up() {
			if f.id != l.id && f.inst.Load().r.LastIndex() == last+1 {
				n++
			}
		}
		return n == 2
	})
	// The commit index must precede this entry, or followers would apply it uncommitted.
	for _, f := range c.up() {
		if got := f.inst.Load().r.CommitIndex(); got > last && undisturbed() {
			t.Fatalf("%s counts entry %d as committed", f.id, got)
		}
	}
	if !undisturbed() {
		c.stopAll()
		return false
	}
	if got := l.inst.Load().r.CommitIndex(); got > last && undisturbed() {
		t.Fatalf("the leader committed entry %d without storing it", got)
	}
	c.stop(l.id)
	c.elect(l.id)
	rafttest.Eventually(t, "the survivors apply the entry", func() bool {
		for _, f := range c.up() {
			if _, ok := f.View().Znode("/ahead"); !ok {
				return false
			}
		}
		return true
	})
	c.stopAll()
	return true
}
