// Package nodetrace lets a simulation observe the inside of a node. As with net/http/httptrace, the
// hooks travel in a context: the one given to node.RunOn. The binary sets none.
//
// Packages under internal/ cannot import raftmeta, so its types appear here as any.
package nodetrace

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
)

// Node is the observable state of a running node.
type Node struct {
	Raft  any // a *raftmeta.Node that tracks its state hash
	Lease func() lease.Lease
	Self  func() (id.BrokerID, id.BrokerEpoch)
}

// Hooks are called on the node's goroutines. Every field is required.
type Hooks struct {
	// Started is called once Raft runs, and again after each in-process restart. Its result is called
	// when the node has stopped serving, before its cluster port closes.
	Started func(Node) (stopped func())
	// Proposing is called before a partition replica proposes a *statepb.Command.
	Proposing func(command any)
}

type contextKey struct{}

// With returns a context that carries the hooks.
func With(ctx context.Context, h *Hooks) context.Context {
	return context.WithValue(ctx, contextKey{}, h)
}

// From returns the hooks of a context, or nil.
func From(ctx context.Context) *Hooks {
	h, _ := ctx.Value(contextKey{}).(*Hooks)
	return h
}
