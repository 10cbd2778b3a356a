package raftmeta

import (
	"errors"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
)

func TestNodeThatLostItsVoteAbstainsAndThenCountsAsIntact(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		term := c.node("a").leaderTerm()
		c.stop("b")
		rafttest.Must(c.t, c.hosts["b"].disk.Remove("/raft/vote"))
		b := c.start("b")
		time.Sleep(2 * settleTime)
		r := b.stores.State.Load()
		if !b.Recovery.active() || r.Lost != "" || r.VotedIn != term || string(r.VotedFor) != "unknown" {
			c.t.Errorf("active: %t, record %+v", b.Recovery.active(), r)
		}
	})
}

// The peers' records of the entries that a diverged node gives up must not look like a rollback.
func TestStartIsCountedAndADivergedNodeBeginsANewGeneration(t *testing.T) {
	n := unstarted(t)
	openStores(t, n)
	rafttest.Must(t, n.stores.State.Update(func(r *storage.Record) { r.Diverged = true }))
	for starts := uint64(1); starts <= 2; starts++ {
		rafttest.Must(t, n.Recovery.prepare())
		if r := n.stores.State.Load(); r.Starts != starts || r.Generation != 1 || r.Diverged {
			t.Errorf("start %d: %+v", starts, r)
		}
	}
}

// A node that already follows cannot take back its permissions, so it must restart.
func TestRollbackIsRecordedAndStopsANodeThatCountedAsIntact(t *testing.T) {
	for name, c := range map[string]struct {
		done  recovery.Action
		lost  string
		stops bool
	}{
		"verifying":   {recovery.Wait, "", false},
		"catching up": {recovery.BeginCatchUp, "test", false},
		"active":      {recovery.Activate, "", true},
	} {
		n := unstarted(t)
		openStores(t, n)
		rafttest.Must(t, n.stores.State.Update(func(r *storage.Record) { r.Lost = c.lost }))
		n.Recovery.machine.Done(c.done)
		rafttest.Must(t, n.Recovery.checkRollback("b", recovery.Progress{Generation: 1, Starts: 4, Term: 7}))
		r := n.stores.State.Load()
		if r.Lost == "" || !r.RolledBack || r.Generation != 1 || r.Starts != 5 || r.Term != 7 {
			t.Errorf("%s: %+v", name, r)
		}
		if (n.Err() != nil) != c.stops {
			t.Errorf("%s: the node's error is %v", name, n.Err())
		}
	}
}

// If the response were lost, a new record would have replaced the evidence of a rollback.
func TestFirstReportLeavesThePeersRecordUnchanged(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		c.stop("b")
		before := c.node("a").stores.Peers.Progress("b")
		c.intercept(MethodRecall, func(call rpc) ([]byte, error) {
			_, err := call.deliver()
			return nil, errors.Join(err, errCut)
		})
		b := c.start("b")
		time.Sleep(settleTime)
		if got := c.node("a").stores.Peers.Progress("b"); got != before || b.Recovery.active() {
			c.t.Errorf("the record changed from %+v to %+v; active: %t", before, got, b.Recovery.active())
		}
	})
}

func TestNodeWhoseSnapshotTheLeaderLacksDiscardsItsLog(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		b := c.node("b")
		rafttest.Must(c.t, b.snapshots.take())
		c.respond(MethodRecall, []byte(`{"leads":9,"endIndex":1}`), nil)
		_, _, err := b.Recovery.pollPeer("a", false)
		if err != nil || b.Err() == nil || !b.stores.State.Load().Discard {
			c.t.Errorf("the poll returned %v, and stopped the node with %v", err, b.Err())
		}
	})
}
