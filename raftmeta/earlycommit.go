package raftmeta

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file decides which entries a follower may apply before the leader does, and holds the barrier that
// hides this from reads. docs/design/raft.md has the safety argument.

// audience names the followers that are waiting for an entry.
type audience struct {
	all bool
	one id.DirectoryID
}

func (a audience) includes(follower id.DirectoryID) bool { return a.all || a.one == follower }

// beforeAppend runs on Raft's main goroutine, before the local log stores entries.
func (n *Node) beforeAppend(prev recovery.EntryID, entries []*raft.Log) {
	i := n.inst.Load()
	if i == nil {
		return
	}
	n.allowEarlyCommit(i, prev, entries)
	i.transport.BeforeAppend(prev, entries)
}

func (n *Node) allowEarlyCommit(i *instance, prev recovery.EntryID, entries []*raft.Log) {
	waiting := n.waiting.Load()
	if waiting == nil || !mayCommitEarly(n.View(), n.leaderTerm(), prev, entries) {
		return
	}
	e := recovery.EntryID{Index: entries[0].Index, Term: entries[0].Term}
	allowed := i.transport.AllowEarlyCommit(e, waiting.includes)
	if allowed {
		n.noteReceived(entries) // local znode reads wait for it, as they do on a follower
	}
}

// mayCommitEarly reports whether entries is a single eligible entry, which follows the last one
// that this leader has applied in its term. Committing it then commits nothing else, such as a change
// of the voters. leaderTerm is 0 on a follower.
func mayCommitEarly(applied *state.View, leaderTerm uint64, prev recovery.EntryID, entries []*raft.Log) bool {
	e := entries[0]
	isOwnCommand := len(entries) == 1 && e.Type == raft.LogCommand && e.Term == leaderTerm
	followsApplied := prev.Term == e.Term && prev.Index == uint64(applied.Index())
	return isOwnCommand && followsApplied && allEligible(decodeAwaited(e.Data)) // it omits CommitOffsets
}

func allEligible(commands []*statepb.Command) bool {
	return !slices.ContainsFunc(commands, func(c *statepb.Command) bool { return !isEligible(c) })
}

// isEligible reports whether a command only commits offsets or advances a transaction. The controller and
// the coordinator rely on being the first to see other changes, and applications often read their own
// znodes through another node without a sync. The broker's OffsetFetch must recognize every such command
// that changes an offset.
func isEligible(c *statepb.Command) bool {
	switch body := c.GetBody().(type) {
	case *statepb.Command_CreateZnode:
		return state.ParsePath(body.CreateZnode.Path).Kind == state.PathOffset
	case *statepb.Command_SetZnode:
		return state.ParsePath(body.SetZnode.Path).Kind == state.PathOffset
	case *statepb.Command_Multi:
		otherStep := func(s *statepb.PipelineStep) bool { return !isEligible(s.Command) }
		return allEligible(body.Multi.Parts) && !slices.ContainsFunc(body.Multi.Pipeline, otherStep)
	case *statepb.Command_AddToTransaction, *statepb.Command_StageOffsets, *statepb.Command_EndTransaction,
		*statepb.Command_MarkersWritten:
		return true
	}
	return false
}

// proveSinceEarlyCommit is Prove, and also returns the last entry of the proven term that a follower may
// have applied before the call, or 0. A read must wait for that entry. It is already on its way, so its
// commit usually takes no longer than the proof.
func (n *Node) proveSinceEarlyCommit(ctx context.Context) (Proof, id.Index, error) {
	i := n.inst.Load()
	if i == nil {
		return Proof{}, 0, ErrNotLeader
	}
	//plant:early-commit-unread i = &instance{transport: n.network.Open()}
	early := i.transport.EarlyCommitted()
	proof, err := n.Prove(ctx)
	if err != nil || id.Term(early.Term) != proof.Term {
		return proof, 0, err
	}
	return proof, id.Index(early.Index), nil
}

// waitIndexInTerm is WaitIndex, but fails with ErrNotLeader once this node no longer leads in term. The
// entry may then never be committed.
func (n *Node) waitIndexInTerm(ctx context.Context, index id.Index, term id.Term) error {
	if n.View().Index() >= index {
		return nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for ctx.Err() == nil {
			_, changed := n.leaderChange()
			if id.Term(n.leaderTerm()) != term {
				cancel(ErrNotLeader)
			}
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}()
	err := n.WaitIndex(ctx, index)
	if err != nil && context.Cause(ctx) == ErrNotLeader {
		return ErrNotLeader
	}
	return err
}
