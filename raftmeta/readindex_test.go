package raftmeta

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// A new leader's commit index may be outdated until it has committed a command of its own.
func TestNewLeaderHasNoReadIndexBeforeItsFirstCommand(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		c.transfer("a", "b")
		_, err := c.node("b").handleReadIndex(c.t.Context(), "c", nil)
		if err == nil {
			c.t.Error("the leader returned a read index")
		}
		c.commit(createZnode("/first", false))
		rafttest.Must(c.t, c.node("c").AwaitReadIndex(c.t.Context()))
		c.respond(methodReadIndex, make([]byte, 9), nil)
		err = c.node("c").AwaitReadIndex(c.t.Context())
		if err == nil {
			c.t.Error("a malformed read index was accepted")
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
		if got := n.isCommandOf(n.View(), 2, index); got != (index == 3) {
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
		a.prover.join() // its round delays the next one
		time.Sleep(settleTime)
		var err error
		var read sync.WaitGroup
		read.Go(func() { _, err = a.handleReadIndex(c.t.Context(), "b", nil) })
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
