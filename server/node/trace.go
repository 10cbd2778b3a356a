package node

import (
	"context"

	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/node/nodetrace"
)

// startTrace exposes the node to the simulation that runs it, if there is one.
func (n *node) startTrace() (stop func()) {
	if n.trace == nil {
		return func() {}
	}
	return n.trace.Started(nodetrace.Node{Raft: n.raft, Lease: n.reporter.Lease, Self: n.life.BrokerEpoch})
}

// replicaProposer returns what commits the commands of partition replicas.
func (n *node) replicaProposer() partition.Proposer {
	if n.trace == nil {
		return n.raft
	}
	return tracedProposer{n.raft, n.trace}
}

type tracedProposer struct {
	next  partition.Proposer
	trace *nodetrace.Hooks
}

func (p tracedProposer) Propose(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	p.trace.Proposing(c)
	return p.next.Propose(ctx, c)
}
