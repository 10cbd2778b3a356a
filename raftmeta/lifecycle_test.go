package raftmeta

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

// The cluster port and the admin port are open before Start returns.
func TestUnstartedNodeServesNothing(t *testing.T) {
	n := unstarted(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	n.EarlyElection.LeaderIsDead("b")
	n.campaignAsFormerVoter()
	n.onWriteError(errors.New("no error of the disk"))
	n.wg.Wait()
	if n.Full() != "" || n.Recovery.Hole() != "" || n.SlowAppend() || n.Err() != nil {
		t.Error("the node reports a problem")
	}
	if n.Prover.Vote() != 0 || n.Members() != nil || n.Proposer.Fenced() != nil {
		t.Error("the node reports Raft state")
	}
	_, stored := n.Stored()
	_, hasState := n.HasState()
	_, proof := n.Prover.ProveWith(ctx, "b", 1)
	for i, c := range []struct{ got, want error }{
		{stored, ErrNotStarted},
		{hasState, ErrNotStarted},
		{n.Backup(ctx, io.Discard), ErrNotStarted},
		{proof, context.Canceled},
		{n.Proposer.StartSequence(1), ErrStopped},
		{n.TransferLeadership(ctx), nil},
	} {
		if !errors.Is(c.got, c.want) {
			t.Errorf("call %d: %v, want %v", i, c.got, c.want)
		}
	}
	for method, c := range map[string]struct {
		request, response []byte
		err               error
	}{
		MethodForward:   {nil, []byte{statusNotLeader}, nil},
		MethodRaw:       {nil, []byte{statusNotLeader}, nil},
		MethodProve:     {binary.BigEndian.AppendUint64(nil, 1), nil, nil},
		MethodPromise:   {candidacy{dead: "c"}.encode(), []byte{0}, nil},
		MethodRecall:    {[]byte("{}"), nil, recovery.ErrNotActive},
		methodTestLinks: {[]byte("[]"), nil, ErrNotStarted},
		methodProgress:  {nil, nil, ErrNotStarted},
		methodReadIndex: {nil, nil, ErrNotLeader},
	} {
		response, err := n.Handlers()[method](ctx, "b", c.request)
		if !bytes.Equal(response, c.response) || !errors.Is(err, c.err) {
			t.Errorf("%s: %v, %v", method, response, err)
		}
	}
}

func TestNodeStartsAndStopsOnce(t *testing.T) {
	wantNoStart := func(t *testing.T, n *Node) {
		t.Helper()
		err := n.Start()
		if err == nil || !strings.Contains(err.Error(), "already started") {
			t.Errorf("Start returned %v", err)
		}
	}
	withLeader(t, "a", func(c *virtualCluster) {
		n := c.node("a")
		wantNoStart(c.t, n)
		if n.SlowAppend() {
			c.t.Error("an append that took no time was slow")
		}
		c.stop("a")
		rafttest.Must(c.t, n.Stop())
		err := n.Proposer.StartSequence(1)
		if !errors.Is(err, ErrStopped) {
			c.t.Errorf("StartSequence after Stop: %v", err)
		}
		n.EarlyElection.LeaderIsDead("b")
		n.mu.Lock()
		electing := n.EarlyElection.electing
		n.mu.Unlock()
		if electing {
			c.t.Error("an election began after Stop")
		}

		unused := c.create("a")
		rafttest.Must(c.t, unused.Stop())
		wantNoStart(c.t, unused)
	})
}

// raft-wal reports a failed rotation with an error that is not the disk's.
func TestNodeRestartsOnlyAfterAFullDiskHasSpace(t *testing.T) {
	for name, c := range map[string]struct {
		wasFull bool
		free    int64
		want    error
	}{
		"space was freed":       {true, 1 << 30, ErrStartAgain},
		"free space is unknown": {true, -1, ErrStartAgain},
		"still full":            {true, 0, nil},
		"the disk was not full": {false, 1 << 30, nil},
	} {
		n := unstarted(t)
		n.cfg.Disk = func(string) (total, free int64) { return 1 << 30, c.free }
		openStores(t, n)
		n.opened.Store(true)
		if c.wasFull {
			n.cancel() // ends the retries
			_ = n.stores.RetryWhileFull(func() error { return syscall.ENOSPC })
		}
		n.onWriteError(errors.New("segment is sealed"))
		if n.Err() != c.want {
			t.Errorf("%s: %v, want %v", name, n.Err(), c.want)
		}
	}
}
