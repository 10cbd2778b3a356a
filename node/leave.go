package node

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta"
)

const (
	leaveLimit     = 2 * time.Second        // for each step that needs the others, who may be stopping too
	handOverLinger = 200 * time.Millisecond // clients who come so long after the hand-over still hear who leads
)

// handOver gives this node's leaderships to others while it still serves: those of partitions, then Raft's.
func (n *node) handOver(ctx context.Context) {
	transferred := n.parts.HandOver(ctx) // has its own timeout
	ctx, cancel := context.WithTimeout(ctx, leaveLimit)
	defer cancel()
	if transferred > 0 {
		select {
		case <-ctx.Done():
		case <-time.After(handOverLinger):
		}
	}
	n.handOverRaft(ctx) // last: the heirs would hear of their election only from the next Raft leader
}

func (n *node) handOverRaft(ctx context.Context) {
	if err := n.raft.TransferLeadership(ctx); err != nil && !errors.Is(err, raftmeta.ErrNotLeader) {
		n.log.Info("failed to transfer Raft leadership", "error", err)
	}
}

// leave gives up this node's place among the brokers, with all that it still leads, so that nobody waits for it. Partitions and client ports have stopped.
func (n *node) leave() {
	ctx, cancel := context.WithTimeout(context.Background(), leaveLimit)
	defer cancel()
	n.handOverRaft(ctx)
	if err := n.reporter.Leave(ctx); err != nil {
		n.log.Info("failed to report the shutdown to the controller; it will detect that this broker is down", "error", err)
	}
}
