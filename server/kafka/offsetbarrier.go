package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// confirmView keeps an OffsetFetch from missing a commit that another node has acknowledged. From v1, the
// coordinator confirms its leadership. Any node serves v0, which only waits as a znode read does.
func (h *groupHandlers) confirmView(ctx context.Context, req *kmsg.OffsetFetchRequest) error {
	switch {
	case req.Version == 0 && h.deps.AwaitReceived != nil:
		defer waiting(ctx)()
		h.deps.AwaitReceived(ctx, func(_ *state.View, c *statepb.Command) bool { return writesFetchedZnode(c, req) })
	case req.Version == 0:
	case h.deps.ProveLeading != nil:
		return h.deps.ProveLeading(ctx)
	}
	return nil
}

// writesFetchedZnode reports whether c writes an offset that an OffsetFetch v0 asks for.
func writesFetchedZnode(c *statepb.Command, req *kmsg.OffsetFetchRequest) bool {
	fetchesPath := func(path string) bool {
		p := state.ParsePath(path)
		return p.Kind == state.PathOffset && fetchesOffset(req, p.Group, p.Topic, p.Partition)
	}
	switch body := c.GetBody().(type) {
	case *statepb.Command_CreateZnode:
		return fetchesPath(body.CreateZnode.Path)
	case *statepb.Command_SetZnode:
		return fetchesPath(body.SetZnode.Path)
	case *statepb.Command_CommitOffsets:
		return slices.ContainsFunc(body.CommitOffsets.Items, func(item *statepb.OffsetItem) bool {
			return fetchesOffset(req, body.CommitOffsets.Group, item.Topic, item.Partition)
		})
	case *statepb.Command_Multi:
		partWrites := func(part *statepb.Command) bool { return writesFetchedZnode(part, req) }
		stepWrites := func(step *statepb.PipelineStep) bool { return partWrites(step.Command) }
		return slices.ContainsFunc(body.Multi.Parts, partWrites) || slices.ContainsFunc(body.Multi.Pipeline, stepWrites)
	}
	return false
}

func fetchesOffset(req *kmsg.OffsetFetchRequest, group, topic string, partition int32) bool {
	namesPartition := func(t kmsg.OffsetFetchRequestTopic) bool {
		return t.Topic == topic && slices.Contains(t.Partitions, partition)
	}
	return req.Group == group && slices.ContainsFunc(req.Topics, namesPartition)
}
