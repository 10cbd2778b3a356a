package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var offsetDeleteAPI = deduplicated(
	register(47, 0, (*handlers).offsetDelete, offsetDeleteRule).frames(listFrames),
	func(req *kmsg.OffsetDeleteRequest) {
		req.Topics = distinctPartitions(
			req.Topics,
			func(t *kmsg.OffsetDeleteRequestTopic) (string, *[]kmsg.OffsetDeleteRequestTopicPartition) {
				return t.Topic, &t.Partitions
			},
			func(p *kmsg.OffsetDeleteRequestTopicPartition) int32 { return p.Partition },
		)
	},
)

var offsetDeleteRule = both(topLevel(func(a *aclChecker, r *kmsg.OffsetDeleteRequest) int16 {
	return a.refuses(permission{acl.Delete, acl.Group, r.Group})
}),
	unlessRefused(func(r *kmsg.OffsetDeleteResponse) int16 { return r.ErrorCode }, eachOf(
		func(r *kmsg.OffsetDeleteRequest) *[]kmsg.OffsetDeleteRequestTopic { return &r.Topics },
		func(a *aclChecker, _ *kmsg.OffsetDeleteRequest, t *kmsg.OffsetDeleteRequestTopic) int16 {
			return a.refuses(permission{acl.Read, acl.Topic, t.Topic})
		},
		func(resp *kmsg.OffsetDeleteResponse, t *kmsg.OffsetDeleteRequestTopic, code int16) {
			out := kmsg.OffsetDeleteResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				out.Partitions = append(out.Partitions, kmsg.OffsetDeleteResponseTopicPartition{
					Partition: p.Partition,
					ErrorCode: code,
				})
			}
			resp.Topics = append(resp.Topics, out)
		},
	)))

// deleteTries limits the attempts when group membership changes concurrently.
const deleteTries = 5

// offsetDelete deletes committed offsets, except for subscribed topics (KIP-496). The command is
// conditional on the group version that was checked.
func (h *groupHandlers) offsetDelete(ctx context.Context, _ *call, req *kmsg.OffsetDeleteRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.OffsetDeleteResponse)
	for try := 1; ; try++ {
		v := h.deps.Views.View()
		// With version 1, this also requires that this broker is the coordinator.
		resp.ErrorCode = h.refuseGroup(v, req.Group, 1)
		if resp.ErrorCode != 0 {
			return resp
		}
		cmd, topics, code := decideOffsetDelete(v, req)
		resp.ErrorCode = code
		if code != 0 {
			return resp
		}
		if len(cmd.Items) > 0 { // without items the command means the whole group
			var r *statepb.Result
			r, resp.ErrorCode = h.doGroup(ctx, &statepb.Command{Body: &statepb.Command_DeleteOffsets{DeleteOffsets: cmd}})
			if r.GetCode() == statepb.Code_STALE {
				resp.ErrorCode = kerr.CoordinatorNotAvailable.Code
				if try < deleteTries {
					continue // the local view now includes the conflicting change
				}
			}
		}
		if resp.ErrorCode == 0 {
			resp.Topics = topics
		}
		return resp
	}
}

// decideOffsetDelete returns the command, the per-partition results if it succeeds, and the
// group-level error code.
func decideOffsetDelete(
	v *state.View,
	req *kmsg.OffsetDeleteRequest,
) (*statepb.DeleteOffsets, []kmsg.OffsetDeleteResponseTopic, int16) {
	g, ok := v.Group(req.Group)
	switch {
	case !ok || g.Share:
		return nil, nil, kerr.GroupIDNotFound.Code
	case len(g.Members) > 0 && g.ProtocolType != "consumer" && g.Streams == nil:
		return nil, nil, kerr.NonEmptyGroup.Code
	}
	topics, all := subscribed(v, g)
	readByZnodes(v, g.Name, topics)
	cmd := &statepb.DeleteOffsets{Group: req.Group, GroupVersion: g.Version}
	var outs []kmsg.OffsetDeleteResponseTopic
	for _, t := range req.Topics {
		out := kmsg.NewOffsetDeleteResponseTopic()
		out.Topic = t.Topic
		for _, p := range t.Partitions {
			o := kmsg.NewOffsetDeleteResponseTopicPartition()
			o.Partition = p.Partition
			_, exists := v.Partition(t.Topic, p.Partition)
			committed := hasOffset(v, req.Group, t.Topic, p.Partition) // znodes can hold offsets of unknown partitions
			switch {
			case !exists && !committed:
				o.ErrorCode = kerr.UnknownTopicOrPartition.Code
			case all || topics[t.Topic]:
				o.ErrorCode = kerr.GroupSubscribedToTopic.Code
			case committed:
				cmd.Items = append(cmd.Items, &statepb.OffsetItem{Topic: t.Topic, Partition: p.Partition})
			}
			out.Partitions = append(out.Partitions, o)
		}
		outs = append(outs, out)
	}
	return cmd, outs, 0
}

// readByZnodes adds the topics of live ZooKeeper-based consumers to topics, from their registrations, their
// generation (the member list that the coordinator has published) and their owner znodes. topics is nil if
// every topic already counts as subscribed.
func readByZnodes(v *state.View, group string, topics map[string]bool) {
	live := false
	v.Members(group, func(_ string, z *state.Znode) bool {
		live = true
		if reg, ok := state.ParseRegistration(z.Data); ok && topics != nil {
			for _, t := range reg.Topics {
				topics[t.Topic] = true // a pattern is either no topic name or one that it matches
			}
		}
		return true
	})
	if !live || topics == nil {
		return
	}
	if row, ok := v.ZooKeeperGroup(group); ok {
		for _, t := range row.Topics {
			topics[t.Name] = true
		}
	}
	v.GroupOwners(group, func(topic, _ string, _ *state.Znode) { topics[state.OwnersTopic(topic)] = true })
}

func hasOffset(v *state.View, group, topic string, p int32) bool {
	_, ok := v.Offset(group, topic, p)
	return ok
}

// subscribed returns the topics that a group subscribes to. all is true if a subscription cannot be
// parsed.
func subscribed(v *state.View, g *state.Group) (topics map[string]bool, all bool) {
	topics = map[string]bool{}
	if g.Streams != nil && len(g.Members) > 0 {
		for i := range g.Streams.Topology.Subtopologies {
			for _, t := range g.Streams.Topology.Subtopologies[i].Reads() {
				topics[t] = true
			}
		}
		return topics, false
	}
	for _, m := range g.Members {
		if m.Consumer != nil {
			for _, t := range m.Consumer.Topics {
				topics[t] = true
			}
			if m.Consumer.Regex == "" {
				continue
			}
			for _, tp := range slices.Concat(m.Consumer.Target, m.Consumer.Assigned, m.Consumer.Revoking) { // by regex
				if t, ok := v.TopicByID(tp.TopicID); ok {
					topics[t.Name] = true
				}
			}
			continue
		}
		for _, p := range m.Protocols {
			if p.Name != g.Protocol {
				continue
			}
			names, ok := p.SubscribedTopics()
			if !ok {
				return nil, true
			}
			for _, t := range names {
				topics[t] = true
			}
		}
	}
	return topics, false
}
