package raftmeta

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// A new leader's commit index may be outdated until it has committed a command of its own.
func TestNewLeaderHasNoReadIndexBeforeItsFirstCommand(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		c.transfer("a", "b")
		_, err := c.node("b").Reads.handleReadIndex(c.t.Context(), "c", nil)
		if err == nil {
			c.t.Error("the leader returned a read index")
		}
		c.commit(createZnode("/first", false))
		rafttest.Must(c.t, c.node("c").Reads.AwaitReadIndex(c.t.Context()))
		c.respond(methodReadIndex, make([]byte, 9), nil)
		err = c.node("c").Reads.AwaitReadIndex(c.t.Context())
		if err == nil {
			c.t.Error("a malformed read index was accepted")
		}
	})
}

// The new leader has an acknowledged command, but does not know yet that it is committed.
func TestReadIndexCoversTheLastCommitOfThePreviousLeader(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		const delay = 10 * time.Millisecond
		setLink := func(from, to id.DirectoryID, link memnet.Link) {
			c.net.Change(c.hosts[from].Host, c.hosts[to].Host, func(l *memnet.Link) { *l = link })
		}
		// The followers receive the entry, but not the commit index that follows their responses.
		for _, follower := range []id.DirectoryID{"b", "c"} {
			setLink(follower, "a", memnet.Link{Delay: delay})
			time.AfterFunc(delay/2, func() { setLink("a", follower, memnet.Link{Cut: true}) })
		}
		acknowledged := c.commit(createZnode("/last", false)).GetIndex()

		setLink("c", "b", memnet.Link{Delay: delay}) // b leads for this long before it commits an entry
		b := c.node("b")
		b.inst.Load().transport.TimeoutNowIf(func() bool { return b.leaderTerm() == 0 })
		for deadline := time.Now().Add(time.Second); b.leaderTerm() == 0 && time.Now().Before(deadline); {
			time.Sleep(delay / 10)
		}
		known := c.raft("b").CommitIndex()
		if b.leaderTerm() == 0 || known >= acknowledged {
			c.t.Fatalf("b leads in term %d with commit index %d, want a leader below %d", b.leaderTerm(), known, acknowledged)
		}

		response, err := b.Reads.handleReadIndex(c.t.Context(), "c", nil)
		if err == nil && binary.BigEndian.Uint64(response) < acknowledged {
			c.t.Errorf("got read index %d, want an error or at least %d", binary.BigEndian.Uint64(response), acknowledged)
		}
	})
}

func TestUnappliedReadIndexIsACommandOfTheLeadersTerm(t *testing.T) {
	n := unstarted(t)
	openStores(t, n)
	rafttest.Must(t, n.stores.Log.StoreLogs([]*raft.Log{
		{Index: 1, Term: 1},
		{Index: 2, Term: 2, Type: raft.LogNoop},
		{Index: 3, Term: 2},
		{Index: 4, Term: 2, Data: []byte("corrupt")},
	}))
	rafttest.Must(t, n.stores.Close())
	openStores(t, n) // with an empty cache
	names, err := n.cfg.FS.ReadDir("/raft/wal")
	rafttest.Must(t, err)
	segment := "/raft/wal/" + slices.Min(names)
	content, err := vfs.ReadFile(n.cfg.FS, segment)
	rafttest.Must(t, err)
	f, err := n.cfg.FS.OpenRW(segment)
	rafttest.Must(t, err)
	_, err = f.WriteAt([]byte("C"), int64(bytes.Index(content, []byte("corrupt"))))
	rafttest.Must(t, errors.Join(err, f.Close()))
	for index := uint64(1); index <= 4; index++ {
		if got := n.Reads.isCommandOf(n.View(), 2, index); got != (index == 3) {
			t.Errorf("entry %d: %t", index, got)
		}
	}
}

// The index was read in an earlier term than the one that the quorum confirmed.
func TestReadIndexNeedsAProofOfItsOwnTerm(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		a := c.node("a")
		release := make(chan struct{})
		c.intercept(MethodProve, func(call rpc) ([]byte, error) {
			<-release
			return call.deliver()
		})
		a.Prover.join() // its round delays the next one
		time.Sleep(settleTime)
		var err error
		var read sync.WaitGroup
		read.Go(func() { _, err = a.Reads.handleReadIndex(c.t.Context(), "b", nil) })
		time.Sleep(settleTime) // until it has read the index, and waits for the proof
		c.transfer("a", "b")
		c.transfer("b", "a")
		close(release)
		read.Wait()
		if !errors.Is(err, ErrNotLeader) {
			c.t.Errorf("got %v", err)
		}
	})
}
