package raftmeta

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// Deprecated: use ErrFenced.
var ErrLaneEnded = ErrFenced

// Deprecated: use ErrNotRegistered.
var ErrNoLane = ErrNotRegistered

// Deprecated: use Node.Fenced.
func (n *Node) LaneEnded() <-chan struct{} { return n.Fenced() }

// Deprecated: use Node.StartSequence.
func (n *Node) StartLane(epoch id.BrokerEpoch) error { return n.StartSequence(epoch) }

// Deprecated: use Node.WhileLeading.
func (n *Node) RunMind(_ string, fn func(context.Context, id.Term)) { n.WhileLeading(fn) }
