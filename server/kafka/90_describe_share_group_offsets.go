package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var describeShareGroupOffsetsAPI = deduplicated(
	register(90, 1, (*handlers).describeShareGroupOffsets, describeShareGroupOffsetsRule).frames(listFrames),
	func(req *kmsg.DescribeShareGroupOffsetsRequest) {
		req.Groups = distinct(req.Groups, func(g *kmsg.DescribeShareGroupOffsetsRequestGroup) string { return g.GroupID })
		for i := range req.Groups {
			g := &req.Groups[i]
			g.Topics = distinctPartitions(g.Topics, func(t *kmsg.DescribeShareGroupOffsetsRequestGroupTopic) (string, *[]int32) {
				return t.Topic, &t.Partitions
			},
				func(n *int32) int32 { return *n })
		}
	},
)

// describeShareGroupOffsets returns share partition start offsets (KIP-932) and, from v1, lag
// (KIP-1226).
func (h *groupHandlers) describeShareGroupOffsets(
	ctx context.Context,
	_ *call,
	req *kmsg.DescribeShareGroupOffsetsRequest,
) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeShareGroupOffsetsResponse)
	proof := int16(0)
	if h.deps.ProveLeading != nil && h.deps.ProveLeading(ctx) != nil {
		proof = kerr.NotCoordinator.Code
	}
	v := h.deps.Views.View() // must be read after confirming leadership
	for i := range req.Groups {
		g := kmsg.NewDescribeShareGroupOffsetsResponseGroup()
		g.GroupID = req.Groups[i].GroupID
		// With version 1, this also requires that this broker is the coordinator.
		g.ErrorCode = h.refuseGroup(v, g.GroupID, 1)
		if g.ErrorCode == 0 {
			g.ErrorCode = proof
		}
		if g.ErrorCode == 0 {
			g.Topics = shareOffsets(v, &req.Groups[i])
			if req.Version >= 1 {
				h.addLags(ctx, v, g.GroupID, g.Topics)
			}
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}

// shareOffsets returns the start offsets of the requested partitions, by default those of
// shareTopics. Uninitialized and unknown partitions get -1.
func shareOffsets(
	v *state.View,
	g *kmsg.DescribeShareGroupOffsetsRequestGroup,
) (out []kmsg.DescribeShareGroupOffsetsResponseGroupTopic) {
	asked := g.Topics
	if asked == nil {
		for _, t := range shareTopics(v, g.GroupID) {
			topic := kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: t.Name, Partitions: state.AllPartitions(t.Partitions)}
			asked = append(asked, topic)
		}
	}
	for i := range asked {
		o := kmsg.NewDescribeShareGroupOffsetsResponseGroupTopic()
		o.Topic = asked[i].Topic
		if t, ok := v.Topic(o.Topic); ok {
			o.TopicID = t.ID
		}
		for _, n := range asked[i].Partitions {
			p := kmsg.NewDescribeShareGroupOffsetsResponseGroupTopicPartition()
			p.Partition, p.StartOffset = n, -1
			if row, ok := v.SharePartition(g.GroupID, o.TopicID, n); ok {
				p.StartOffset, p.LeaderEpoch = int64(row.Start), max(0, int32(row.LeaderEpoch))
			}
			o.Partitions = append(o.Partitions, p)
		}
		out = append(out, o)
	}
	return out
}

// shareTopics returns the topics that a share group has state for or subscribes to.
func shareTopics(v *state.View, group string) (out []*state.Topic) {
	known := map[id.TopicID]bool{}
	add := func(t *state.Topic, ok bool) {
		if ok && !known[t.ID] {
			known[t.ID] = true
			out = append(out, t)
		}
	}
	v.SharePartitions(group, func(p *state.SharePartition) bool { add(v.TopicByID(p.Topic)); return true })
	if row, ok := v.Group(group); ok && row.Share {
		for _, m := range row.Members {
			for _, name := range m.Share.Topics {
				add(v.Topic(name))
			}
		}
	}
	return out
}

// addLags sets the number of unfinished records for each partition whose leader reports an end
// offset.
func (h *groupHandlers) addLags(
	ctx context.Context,
	v *state.View,
	group string,
	topics []kmsg.DescribeShareGroupOffsetsResponseGroupTopic,
) {
	var of []id.TopicPartition
	var at []*kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition
	for i := range topics {
		for j := range topics[i].Partitions {
			if p := &topics[i].Partitions[j]; p.StartOffset >= 0 {
				of, at = append(of, id.TopicPartition{Topic: topics[i].Topic, Partition: p.Partition}), append(at, p)
			}
		}
	}
	if len(of) == 0 {
		return
	}
	for i, end := range h.deps.LogEnds(ctx, of) {
		t, _ := v.Topic(of[i].Topic)
		row, ok := v.SharePartition(group, t.ID, of[i].Partition)
		if ok && end >= 0 {
			at[i].Lag = max(0, int64(end-row.Start)-row.Done)
		}
	}
}

// describeShareGroupOffsetsRule authorizes each group and its topics. A request for all offsets is
// filtered to topics that the client may describe.
func describeShareGroupOffsetsRule(_ context.Context, a *aclChecker, request kmsg.Request) (func(kmsg.Response), bool) {
	req := request.(*kmsg.DescribeShareGroupOffsetsRequest)
	left, refused := splitDenied(req.Groups, func(g *kmsg.DescribeShareGroupOffsetsRequestGroup) int16 {
		return a.refuses(permission{acl.Describe, acl.Group, g.GroupID})
	})
	req.Groups = left
	hidden := map[string][]refusedItem[kmsg.DescribeShareGroupOffsetsRequestGroupTopic]{}
	for i := range left {
		if g := &left[i]; g.Topics != nil {
			g.Topics, hidden[g.GroupID] = splitDenied(g.Topics, func(t *kmsg.DescribeShareGroupOffsetsRequestGroupTopic) int16 {
				return a.refuses(permission{acl.Describe, acl.Topic, t.Topic})
			})
		}
	}
	return func(response kmsg.Response) {
		resp := response.(*kmsg.DescribeShareGroupOffsetsResponse)
		for i := range resp.Groups {
			g := &resp.Groups[i]
			g.Topics = slices.DeleteFunc(g.Topics, func(t kmsg.DescribeShareGroupOffsetsResponseGroupTopic) bool {
				return !a.can(permission{acl.Describe, acl.Topic, t.Topic})
			})
			for _, r := range hidden[g.GroupID] {
				out := kmsg.NewDescribeShareGroupOffsetsResponseGroupTopic()
				out.Topic = r.item.Topic
				for _, n := range r.item.Partitions {
					p := kmsg.NewDescribeShareGroupOffsetsResponseGroupTopicPartition()
					p.Partition, p.ErrorCode = n, r.code
					out.Partitions = append(out.Partitions, p)
				}
				g.Topics = append(g.Topics, out)
			}
		}
		for i := range refused {
			out := kmsg.NewDescribeShareGroupOffsetsResponseGroup()
			out.GroupID, out.ErrorCode = refused[i].item.GroupID, refused[i].code
			resp.Groups = append(resp.Groups, out)
		}
	}, len(left) == 0
}
