package node

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Trace lets a simulation observe the inside of a node. As with net/http/httptrace, it travels in a
// context: the one given to RunOn. The binary sets none. Its hooks are called on the node's goroutines, and both are required.
type Trace struct {
	// Started is called once Raft runs, and again after each in-process restart. Its result is called
	// when the node has stopped serving, before its cluster port closes.
	Started func(TracedNode) (stopped func())
	// Proposing is called before a partition replica proposes a command.
	Proposing func(*statepb.Command)
}

// TracedNode is the observable state of a running node.
type TracedNode struct {
	Raft  *raftmeta.Node // it tracks its state hash
	Lease func() lease.Lease
	Self  func() (id.BrokerID, id.BrokerEpoch)
}

type traceKey struct{}

// WithTrace returns a context that carries the hooks.
func WithTrace(ctx context.Context, t *Trace) context.Context {
	return context.WithValue(ctx, traceKey{}, t)
}

// traceFrom returns the hooks of a context, or nil.
func traceFrom(ctx context.Context) *Trace {
	t, _ := ctx.Value(traceKey{}).(*Trace)
	return t
}

// startTrace exposes the node to the simulation that runs it, if there is one.
func (n *node) startTrace() (stop func()) {
	if n.trace == nil {
		return func() {}
	}
	return n.trace.Started(TracedNode{Raft: n.raft, Lease: n.reporter.Lease, Self: n.life.BrokerEpoch})
}

// replicaProposer returns what commits the commands of partition replicas.
func (n *node) replicaProposer() partition.Proposer {
	if n.trace == nil {
		return n.raft.Proposer
	}
	return tracedProposer{n.raft.Proposer, n.trace}
}

type tracedProposer struct {
	next  partition.Proposer
	trace *Trace
}

func (p tracedProposer) Propose(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	p.trace.Proposing(c)
	return p.next.Propose(ctx, c)
}
