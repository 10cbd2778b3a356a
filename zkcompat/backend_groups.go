package zkcompat

import (
	"context"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/jvmconsumer"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// This file holds the calls of Backend that concern consumer groups. The group coordinator holds a
// command by returning from Coordinator.Do only once the client may continue.

// AwaitRead precedes a getData below /consumers, which must then be served from a tree at or after the
// returned index. After an error, the read proceeds without waiting.
//
// A member's offset read waits until the partition's owner from an earlier generation has committed and
// released it, because ZooKeeper-based consumers read offsets before they claim. Non-members never wait.
func (b *Backend) AwaitRead(ctx context.Context, c Caller, path string) (id.Index, error) {
	p := state.ParsePath(path)
	if p.Kind != state.PathOffset || b.cfg.Coordinator == nil {
		return 0, nil
	}
	v := b.view.Load() // never older than what the session has seen
	if !v.OffsetAwaited(c.Session, p.Group, p.Topic, p.Partition) {
		return 0, nil
	}
	r, err := b.cfg.Coordinator.Do(ctx, &statepb.Command{Version: state.CommandVersion, Level: state.MinLevel,
		Origin: c.origin(),
		Body: &statepb.Command_AwaitOffsets{AwaitOffsets: &statepb.AwaitOffsets{Group: p.Group,
			Partitions: []*statepb.OwnedPartition{{Topic: p.Topic, Partition: p.Partition}}}}})
	if err != nil {
		return 0, fmt.Errorf("group coordinator: %w", err)
	}
	return id.Index(r.Index), nil
}

// reportRebalance stores a member's progress, and returns the log index of that.
func (b *Backend) reportRebalance(
	ctx context.Context,
	c Caller,
	v jvmconsumer.MemberView,
	progress jvmconsumer.Progress,
) (id.Index, error) {
	r, err := b.propose(ctx, &statepb.Command{
		Origin: c.origin(),
		Body: &statepb.Command_ReportRebalance{
			ReportRebalance: &statepb.ReportRebalance{Group: v.Group, Member: v.Member, Progress: uint32(progress)},
		},
	})
	return id.Index(r.GetIndex()), err
}

// explainSharedView tells the coordinator whether a member needs the shared view, and reports whether that
// succeeded.
func (b *Backend) explainSharedView(ctx context.Context, c Caller, report *statepb.ExplainSharedView) bool {
	if b.cfg.Coordinator == nil {
		return false
	}
	r, err := b.cfg.Coordinator.Do(ctx, &statepb.Command{Version: state.CommandVersion, Origin: c.origin(),
		Body: &statepb.Command_ExplainSharedView{ExplainSharedView: report}})
	return err == nil && r.Code == statepb.Code_OK
}

// AwaitPart waits as long as the group coordinator would hold w, without writing. A code other than OK fails
// the transaction that contains w. The coordinator gets w as a transaction of one part, which it holds like
// the write itself, but does not apply.
func (b *Backend) AwaitPart(ctx context.Context, c Caller, w ztree.Write) (Result, error) {
	plan := ztree.New(b.view.Load()).Plan(w, nil)
	if !plan.Coordinator || b.cfg.Coordinator == nil {
		return Result{}, nil
	}
	plan.Command = &statepb.Command{Body: &statepb.Command_Multi{Multi: &statepb.Multi{Parts: []*statepb.Command{plan.Command}}}}
	r, err := b.submit(ctx, c, plan)
	if err != nil {
		return Result{}, err
	}
	return result(plan, r), nil
}

// count updates GateCounts if a gate changed the outcome of a write. before is the view in which it was planned.
func (b *Backend) count(before *state.View, plan ztree.Plan, r *statepb.Result) {
	switch {
	case before.IsDroppedWrite(r):
		b.droppedCommits.Add(1)
	case r.Code == statepb.Code_NO_NODE && plan.Command.GetDeleteZnode() != nil:
		if _, there := b.view.Load().Znode(plan.Command.GetDeleteZnode().Path); there {
			b.refusedDeletes.Add(1)
		}
	}
}

// GateCounts returns how often two gates intervened. GateCommit counts offset commits by former
// partition owners that were acknowledged but dropped. GateDelete counts deletes of another
// member's owner znode that got NONODE.
func (b *Backend) GateCounts() map[state.Gate]int64 {
	return map[state.Gate]int64{state.GateCommit: b.droppedCommits.Load(), state.GateDelete: b.refusedDeletes.Load()}
}
