package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// awaitCommits delays an OffsetFetch while another node may show a commit that this one has not applied, and
// returns the error code of the leadership check. v0 waits only as a znode read does.
func (h *groupHandlers) awaitCommits(ctx context.Context, req *kmsg.OffsetFetchRequest) int16 {
	defer waiting(ctx)()
	affects := func(v *state.View, c *statepb.Command) bool { return changesFetchedOffsets(v, c, req) }
	var err error
	switch {
	case req.Version == 0 && h.deps.AwaitReceived != nil:
		h.deps.AwaitReceived(ctx, affects)
	case req.Version == 0:
	case h.deps.ProveCurrent != nil:
		err = h.deps.ProveCurrent(ctx, affects)
	case h.deps.ProveLeading != nil:
		err = h.deps.ProveLeading(ctx)
	}
	if err != nil {
		return kerr.NotCoordinator.Code
	}
	return 0
}

// changesFetchedOffsets reports whether applying c to v may change the response to req. It knows only the
// commands that a follower may commit before the Raft leader.
func changesFetchedOffsets(v *state.View, c *statepb.Command, req *kmsg.OffsetFetchRequest) bool {
	changes := func(part *statepb.Command) bool { return changesFetchedOffsets(v, part, req) }
	switch body := c.GetBody().(type) {
	case *statepb.Command_CreateZnode:
		return fetchesZnode(req, body.CreateZnode.Path)
	case *statepb.Command_SetZnode:
		return fetchesZnode(req, body.SetZnode.Path)
	case *statepb.Command_Multi:
		stepChanges := func(s *statepb.PipelineStep) bool { return changes(s.Command) }
		return slices.ContainsFunc(body.Multi.Parts, changes) || slices.ContainsFunc(body.Multi.Pipeline, stepChanges)
	case *statepb.Command_CommitOffsets:
		return slices.Contains(fetchedGroups(req), body.CommitOffsets.Group)
	case *statepb.Command_StageOffsets:
		return slices.Contains(fetchedGroups(req), body.StageOffsets.GetOffsets().GetGroup())
	case *statepb.Command_EndTransaction:
		return slices.ContainsFunc(fetchedGroups(req), func(group string) bool { return hasStaged(v, body.EndTransaction.Id, group) })
	}
	return false
}

// hasStaged reports whether a transaction has staged offsets of a group.
func hasStaged(v *state.View, transactionalID, group string) (found bool) {
	v.StagedOffsets(group, func(_ string, _ int32, t *state.Transaction) bool {
		found = t.ID == transactionalID
		return !found
	})
	return found
}

func fetchedGroups(req *kmsg.OffsetFetchRequest) (groups []string) {
	if req.Version < 8 {
		return []string{req.Group}
	}
	for _, g := range req.Groups {
		groups = append(groups, g.Group)
	}
	return groups
}

// fetchesZnode reports whether req may ask for the offset at path. Only v0 always names its topics.
func fetchesZnode(req *kmsg.OffsetFetchRequest, path string) bool {
	p := state.ParsePath(path)
	if p.Kind != state.PathOffset || !slices.Contains(fetchedGroups(req), p.Group) {
		return false
	}
	namesPartition := func(t kmsg.OffsetFetchRequestTopic) bool {
		return t.Topic == p.Topic && slices.Contains(t.Partitions, p.Partition)
	}
	return req.Version > 0 || slices.ContainsFunc(req.Topics, namesPartition)
}
