package kafka

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var createPartitionsAPI = register(37, 3, (*handlers).createPartitions, createPartitionsRule).frames(listFrames)

var createPartitionsRule = eachOf(func(r *kmsg.CreatePartitionsRequest) *[]kmsg.CreatePartitionsRequestTopic { return &r.Topics },
	func(a *aclChecker, _ *kmsg.CreatePartitionsRequest, t *kmsg.CreatePartitionsRequestTopic) int16 {
		return a.refuses(permission{acl.Alter, acl.Topic, t.Topic})
	}, func(resp *kmsg.CreatePartitionsResponse, t *kmsg.CreatePartitionsRequestTopic, code int16) {
		resp.Topics = append(resp.Topics, kmsg.CreatePartitionsResponseTopic{Topic: t.Topic, ErrorCode: code})
	})

func (h *topicHandlers) createPartitions(ctx context.Context, c *call, req *kmsg.CreatePartitionsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
	resp.Topics = make([]kmsg.CreatePartitionsResponseTopic, len(req.Topics))
	twice := appearsTwice(req.Topics, func(t *kmsg.CreatePartitionsRequestTopic) string { return t.Topic })
	v, added := h.deps.Views.View(), 0
	for i := range req.Topics {
		if t, ok := v.Topic(req.Topics[i].Topic); ok && req.Topics[i].Count > t.Partitions {
			added += int(min(req.Topics[i].Count, state.MaxPartitions) - t.Partitions)
		}
	}
	limitFault := checkRequestLimits(len(req.Topics), added)
	h.changeEach(ctx, len(req.Topics), eachLimit, func(ctx context.Context, i int) {
		t := &req.Topics[i]
		out := kmsg.NewCreatePartitionsResponseTopic()
		out.Topic = t.Topic
		var f *fault
		switch {
		case twice[t.Topic]:
			f = faultOf(kerr.InvalidRequest, "duplicate topic in the request")
		case limitFault != nil:
			f = limitFault
		default:
			f = h.growTopic(ctx, c, req, t)
		}
		out.ErrorCode, out.ErrorMessage = f.codeAndMessage()
		resp.Topics[i] = out
	})
	return resp
}

func (h *topicHandlers) growTopic(
	ctx context.Context,
	c *call,
	req *kmsg.CreatePartitionsRequest,
	asked *kmsg.CreatePartitionsRequestTopic,
) *fault {
	v := h.deps.Views.View()
	t, ok := v.Topic(asked.Topic)
	if !ok {
		return faultOf(kerr.UnknownTopicOrPartition, "")
	}
	switch {
	case state.InternalTopic(t.Name): // it would change the mapping of groups to partitions
		return faultOf(kerr.InvalidTopicException, t.Name+" is an internal topic, and its partition count cannot be changed")
	case t.Mirror != "":
		return faultOf(kerr.InvalidTopicException, t.ReadOnlyReason())
	case asked.Count == t.Partitions: // tools recognize this harmless case by Kafka's message
		return faultOf(kerr.InvalidPartitions, fmt.Sprintf("Topic already has %d partition(s).", t.Partitions))
	case asked.Count < t.Partitions:
		return faultOf(kerr.InvalidPartitions, fmt.Sprintf(
			"The topic %s currently has %d partition(s); %d would not be an increase.",
			t.Name, t.Partitions, asked.Count))
	case asked.Count > state.MaxPartitions:
		return faultOf(kerr.InvalidPartitions, fmt.Sprintf("a topic is limited to %d partitions, but %d were requested",
			state.MaxPartitions, asked.Count))
	}
	more, f := morePartitions(v, t, asked)
	if f != nil || req.ValidateOnly {
		return f
	}
	if f := h.throttle.chargeMutations(c, len(more), req.Version >= 3); f != nil {
		return f
	}
	cmd := &statepb.CreatePartitions{Name: t.Name, From: t.Partitions, Assignments: more}
	return resultFault(h.propose(ctx, req.TimeoutMillis, &statepb.Command{
		Body: &statepb.Command_CreatePartitions{CreatePartitions: cmd},
	}))
}

// morePartitions returns the assignments of a topic's new partitions. Automatic placement continues
// the round robin that starts at partition 0's first replica.
func morePartitions(v *state.View, t *state.Topic, asked *kmsg.CreatePartitionsRequestTopic) ([]*statepb.Assignment, *fault) {
	n := asked.Count - t.Partitions
	first, _ := v.Partition(t.Name, 0)
	rf := len(first.Target())
	if asked.Assignment != nil {
		if int32(len(asked.Assignment)) != n {
			return nil, faultOf(kerr.InvalidReplicaAssignment, fmt.Sprintf(
				"Attempted to add %d additional partition(s), but only %d assignment(s) were specified.",
				n, len(asked.Assignment)))
		}
		byPartition := map[int32][]int32{}
		for i, a := range asked.Assignment {
			byPartition[t.Partitions+int32(i)] = a.Replicas
		}
		return validateAssignments(v, byPartition, t.Partitions, rf)
	}
	brokers, f := placementBrokers(v, rf)
	if f != nil {
		return nil, f
	}
	_, shift := seeds(t.ID)
	start := max(0, slices.IndexFunc(alternating(brokers), func(b *state.Broker) bool { return b.ID == first.Replicas[0] }))
	return place(brokers, t.Partitions, n, rf, uint32(start), shift), nil
}
