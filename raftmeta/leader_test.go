package raftmeta

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestHeartbeatNamesTheLeaderOnlyOfACurrentTerm(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		term := c.node("a").leaderTerm()
		c.stop("b")
		c.isolate("b")
		b := c.start("b")
		b.noteHeartbeat("c", term-1)
		if got := b.Leader(); got != (Leader{}) {
			c.t.Errorf("after a heartbeat of an earlier term: %+v", got)
		}
		b.noteHeartbeat("a", term)
		if got := b.Leader(); got != (Leader{"a", id.Term(term)}) {
			c.t.Errorf("after a heartbeat of the current term: %+v", got)
		}
	})
}

func TestLeaderFunctionsDoNotRunInAnEndedTerm(t *testing.T) {
	withHosts(t, "a", func(c *virtualCluster) {
		var runs atomic.Int32
		c.beforeStart = func(n *Node) { n.WhileLeading(func(context.Context, id.Term) { runs.Add(1) }) }
		c.startAll()
		n := c.node("a")
		ended, cancel := context.WithCancel(c.t.Context())
		cancel()
		n.runTerm(ended, n.leaderTerm())
		n.runTerm(c.t.Context(), n.leaderTerm()-1) // its barrier is committed in the later term
		if got := runs.Load(); got != 1 {
			c.t.Errorf("%d runs in one term", got)
		}
	})
}

func TestMembershipChangeOnAFollowerIsErrNotLeader(t *testing.T) {
	withLeader(t, "ab", func(c *virtualCluster) {
		err := c.node("b").RemoveServer(c.t.Context(), "a")
		if !errors.Is(err, ErrNotLeader) {
			c.t.Errorf("got %v", err)
		}
	})
}

func TestDeposedLeaderStopsRetryingItsBarrier(t *testing.T) {
	withLeader(t, "ab", func(c *virtualCluster) {
		a := c.node("a")
		term := a.leaderTerm()
		c.transfer("a", "b")
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
		defer cancel()
		a.runTerm(ctx, term)
		if ctx.Err() != nil {
			c.t.Error("the barrier was retried until the context ended")
		}
	})
}
