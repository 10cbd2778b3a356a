package node

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/health"
)

// These are the steps of a graceful shutdown, which node.work calls: handOver while the node still serves, and leave
// once it has stopped. The Raft leader is both the controller and the coordinator of groups and transactions.

const (
	leaveLimit     = 2 * time.Second        // per step that needs peers, which may be stopping too
	handOverLinger = 200 * time.Millisecond // lets clients learn the new leaders from this node
	// coordinatorLinger lets clients get NOT_COORDINATOR from a former controller. Some, such as
	// kafka-python, lose a transactional request if its coordinator refuses the connection.
	coordinatorLinger = 2 * time.Second
	quorumPoll        = 20 * time.Millisecond // how soon that wait notices that other voters are stopping
)

// handOver transfers partition leadership and then Raft leadership while this node still serves.
func (n *node) handOver(ctx context.Context) {
	transferred := 0
	n.ports.Drain(ctx, func() { transferred = n.parts.HandOver(ctx) }) // both have their own timeouts
	if transferred > 0 {
		clock.Sleep(ctx, handOverLinger)
	}
	wasController := n.handOverRaft(ctx) // last: an election would delay the notification of new partition leaders
	if wasController && hasTransactionalIDs(n.raft.View()) {
		n.redirectTransactions(ctx)
	}
}

func hasTransactionalIDs(v *state.View) (found bool) {
	v.Transactions(func(*state.Transaction) bool {
		found = true
		return false
	})
	return found
}

// redirectTransactions keeps a former controller serving for a moment. Until it has left, a new topic or a
// preferred election may make it a partition leader again.
func (n *node) redirectTransactions(ctx context.Context) {
	n.lingerAsCoordinator(ctx)
	ctx, cancel := context.WithTimeout(ctx, leaveLimit)
	defer cancel()
	transferred := n.parts.HandOver(ctx)
	if transferred > 0 {
		clock.Sleep(ctx, handOverLinger)
	}
}

// lingerAsCoordinator waits for coordinatorLinger, unless the cluster is about to lose its quorum. Clients would
// then have no coordinator to go to, and this node would miss the last controller that can record its shutdown.
func (n *node) lingerAsCoordinator(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, coordinatorLinger)
	defer cancel()
	for ctx.Err() == nil && isMajority(n.raft.Members(), n.isStaying) {
		clock.Sleep(ctx, quorumPoll)
	}
}

// isMajority reports whether more than half of the voters among members meet a condition.
func isMajority(members []raftmeta.Member, meets func(id.DirectoryID) bool) bool {
	var voters, meeting int
	for _, m := range members {
		if !m.Voter {
			continue
		}
		voters++
		if meets(m.ID) {
			meeting++
		}
	}
	return meeting > voters/2
}

// isStaying reports whether a node is expected to run on after this one has stopped.
func (n *node) isStaying(directory id.DirectoryID) bool {
	b, registered := n.raft.View().BrokerByDirectory(directory)
	switch {
	case !registered:
		return false
	case b.ID == n.life.BrokerID():
		return false // it is this node
	case b.Liveness != state.Live:
		return false
	}
	return !n.parts.IsStopping(b.ID, b.Epoch)
}

// handOverRaft reports whether this node was the Raft leader and has transferred that role.
func (n *node) handOverRaft(ctx context.Context) (transferred bool) {
	ctx, cancel := context.WithTimeout(ctx, leaveLimit)
	defer cancel()
	led := n.peers.IsController()
	err := n.raft.TransferLeadership(ctx)
	if err != nil && !errors.Is(err, raftmeta.ErrNotLeader) {
		n.log.Info("failed to transfer Raft leadership", "error", err)
	}
	return led && err == nil
}

// leave reports the shutdown to the controller, so that remaining leaderships move without waiting
// for failure detection. Replication and the client ports have already stopped.
func (n *node) leave() {
	ctx, cancel := context.WithTimeout(context.Background(), leaveLimit)
	defer cancel()
	n.handOverRaft(ctx)
	if err := n.reporter.Leave(ctx); err != nil {
		n.log.Info("failed to report the shutdown to the controller; it will detect that this broker is down", "error", err)
	}
}

// withdrawIfOverdue ends this node's Raft requests if the rest of its shutdown outlasts the disk stall timeout. The disk
// watchdog has stopped by then, and the heartbeats of a leader with a hung disk would prevent every election.
func (n *node) withdrawIfOverdue() *time.Timer {
	return time.AfterFunc(health.DiskStallTimeout(n.cfg), func() { n.raft.Withdraw(true) })
}
