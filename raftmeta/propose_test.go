package raftmeta

import (
	"context"
	"errors"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

func TestRawCommandIsRetriedUnlessItCanNeverSucceed(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		for response, want := range map[error]error{
			nil:           ErrUnknown, // an empty response
			errCut:        ErrUnknown,
			ErrStopped:    ErrStopped,
			errBadRequest: errBadRequest,
		} {
			c.respond(MethodRaw, nil, response)
			ctx, cancel := context.WithTimeout(c.t.Context(), 5*forwardPause)
			_, err := c.node("b").Proposer.CommitRaw(ctx, createZnode("/x", false))
			cancel()
			if !errors.Is(err, want) {
				c.t.Errorf("after %v: got %v, want %v", response, err, want)
			}
		}
	})
}

func TestMalformedResponseDoesNotAcceptABatch(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		b := c.node("b")
		for _, response := range [][]byte{nil, {statusAccepted, 0}} {
			c.respond(MethodForward, response, nil)
			err := b.Proposer.forward(b.Leader(), nil, nil, batch{}, false)
			if !errors.Is(err, ErrNotLeader) {
				c.t.Errorf("%v: %v", response, err)
			}
		}
	})
}

// An entry that Apply cannot decode would stop every node.
func TestInvalidCommandsDoNotReachTheLog(t *testing.T) {
	withLeader(t, "a", func(c *virtualCluster) {
		a := c.node("a")
		_, oversized := a.Proposer.handleRaw(c.t.Context(), "b", make([]byte, entryMax+1))
		_, raw := a.Proposer.handleRaw(c.t.Context(), "b", []byte{0xff})
		_, forwarded := a.Proposer.handleForward(c.t.Context(), "b", encodeBatch(batch{1, 1, 1, newerEntry()}))
		if !errors.Is(oversized, ErrTooLarge) || !errors.Is(raw, errBadRequest) ||
			!errors.Is(forwarded, errBadRequest) {
			c.t.Errorf("oversized: %v; raw: %v; forwarded: %v", oversized, raw, forwarded)
		}
	})
}

func TestStoppedCombinerQueuesNothing(t *testing.T) {
	c := newCombiner()
	c.failAll(ErrStopped)
	err := c.submit(t.Context(), nil, chunk{data: tickChunk, count: 1})
	if !errors.Is(err, ErrStopped) {
		t.Errorf("submit returned %v", err)
	}
}

// Apply would drop results that this node has not received.
func TestCallerCannotAcknowledgeResults(t *testing.T) {
	command := createZnode("/x", false)
	command.Seen = 9
	raw, err := encodeCommand(command, entryMax)
	rafttest.Must(t, err)
	if got := decodeAwaited(appendCommand(nil, raw, 0)); got[0].Seen != 0 {
		t.Errorf("encoded as %v", got)
	}
}

func TestRefusedRawCommandHasNoResult(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		_, err := c.node("b").Proposer.rawTo(c.t.Context(), Leader{ID: "c"}, nil, nil)
		if !errors.Is(err, ErrNotLeader) {
			c.t.Errorf("a follower's response gave %v", err)
		}
	})
}
