package kafka

import (
	"context"
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var createTopicsAPI = register(19, 7, (*handlers).createTopics, createTopicsRule).frames(listFrames)

var createTopicsRule = both(eachOf(func(r *kmsg.CreateTopicsRequest) *[]kmsg.CreateTopicsRequestTopic { return &r.Topics },
	func(a *aclChecker, _ *kmsg.CreateTopicsRequest, t *kmsg.CreateTopicsRequestTopic) int16 {
		return a.refusesNewTopic(t.Topic)
	},
	func(resp *kmsg.CreateTopicsResponse, t *kmsg.CreateTopicsRequestTopic, code int16) {
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic = t.Topic
		out.ErrorCode = code
		out.NumPartitions = -1
		out.ReplicationFactor = -1
		resp.Topics = append(resp.Topics, out)
	}), filterResponse(func(a *aclChecker, resp *kmsg.CreateTopicsResponse) {
	for i := range resp.Topics {
		if t := &resp.Topics[i]; t.ErrorCode == 0 && !a.can(permission{acl.DescribeConfigs, acl.Topic, t.Topic}) {
			t.ConfigErrorCode = kerr.TopicAuthorizationFailed.Code
			t.Configs = nil
			t.NumPartitions = -1
			t.ReplicationFactor = -1
		}
	}
}))

// createTopics proposes one command per topic. It responds after the local apply, so a subsequent
// Metadata request to this broker shows the topics with leaders.
func (h *topicHandlers) createTopics(ctx context.Context, c *call, req *kmsg.CreateTopicsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
	resp.Topics = make([]kmsg.CreateTopicsResponseTopic, len(req.Topics))
	twice := appearsTwice(req.Topics, func(t *kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	partitions := 0
	for i := range req.Topics {
		partitions += min(max(int(req.Topics[i].NumPartitions), 1), state.MaxPartitions) // an oversized topic gets its own error
	}
	limitFault := checkRequestLimits(len(req.Topics), partitions)
	h.changeEach(ctx, len(req.Topics), eachLimit, func(ctx context.Context, i int) {
		t := &req.Topics[i]
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic, out.Configs = t.Topic, []kmsg.CreateTopicsResponseTopicConfig{}
		out.NumPartitions, out.ReplicationFactor = -1, -1
		var f *fault
		switch {
		case twice[t.Topic]:
			f = faultOf(kerr.InvalidRequest, "duplicate topic in the request")
		case limitFault != nil:
			f = limitFault
		default:
			f = h.createTopic(ctx, c, req, t, &out)
		}
		out.ErrorCode, out.ErrorMessage = f.codeAndMessage()
		resp.Topics[i] = out
	})
	return resp
}

// maxTopics limits the topics that one request may create or expand. Each result carries the full
// configuration, and validate-only requests are not bounded by cluster limits.
const maxTopics = 10_000

// checkRequestLimits rejects a request with too many topics or partitions.
func checkRequestLimits(topics, partitions int) *fault {
	if topics > maxTopics || partitions > state.MaxPartitions {
		return faultOf(kerr.PolicyViolation, fmt.Sprintf(
			"a request is limited to %d topics and %d partitions, but this one has %d and %d; split it into several requests",
			maxTopics, state.MaxPartitions,
			topics, partitions))
	}
	return nil
}

func (h *topicHandlers) createTopic(
	ctx context.Context,
	c *call,
	req *kmsg.CreateTopicsRequest,
	t *kmsg.CreateTopicsRequestTopic,
	out *kmsg.CreateTopicsResponseTopic,
) *fault {
	w := topicSpec{name: t.Topic, partitions: t.NumPartitions, replication: t.ReplicationFactor, configs: map[string]string{}}
	for _, a := range t.ReplicaAssignment {
		if w.assignments == nil {
			w.assignments = map[int32][]int32{}
		}
		if _, ok := w.assignments[a.Partition]; ok {
			return faultOf(kerr.InvalidReplicaAssignment, fmt.Sprintf("partition %d is assigned twice", a.Partition))
		}
		w.assignments[a.Partition] = a.Replicas
	}
	for _, c := range t.Configs {
		if c.Value == nil {
			return faultOf(kerr.InvalidConfig, "Null value not supported for topic configs: "+clip(c.Name))
		}
		if _, ok := w.configs[c.Name]; ok {
			return faultOf(kerr.InvalidConfig, fmt.Sprintf("duplicate configuration %s in the request", clip(c.Name)))
		}
		w.configs[c.Name] = *c.Value
	}
	if state.InternalTopic(t.Topic) {
		if f := h.completeOffsetsTopic(&w); f != nil {
			return f
		}
	}
	plan, f := h.planLocalTopic(h.deps.Views.View(), &w)
	if f != nil {
		return f
	}
	if !req.ValidateOnly {
		if f := h.throttle.chargeMutations(c, len(plan.assignments), req.Version >= 6); f != nil {
			return f
		}
		if f := resultFault(h.propose(ctx, req.TimeoutMillis, plan.command())); f != nil {
			return f
		}
		out.TopicID = plan.id
	}
	out.NumPartitions, out.ReplicationFactor = int32(len(plan.assignments)), plan.replication()
	out.Configs = h.createdConfigs(configEntries(plan.configs), int(plan.replication()))
	return nil
}

// completeOffsetsTopic fills in what a request for __consumer_offsets leaves open, from the
// offsets.topic settings instead of the defaults of other topics.
func (h *topicHandlers) completeOffsetsTopic(w *topicSpec) *fault {
	defaults := h.offsetsTopic(h.deps.Views.View())
	if defaults == nil {
		return faultOf(kerr.InvalidTopicException, w.name+" is disabled by barnabas.offsets.topic=false")
	}
	if w.assignments == nil && w.partitions == -1 {
		w.partitions = defaults.partitions
	}
	if w.assignments == nil && w.replication == -1 {
		w.replication = defaults.replication
	}
	maps.Copy(defaults.configs, w.configs)
	w.configs = defaults.configs
	return nil
}

func (h *topicHandlers) createdConfigs(entries *state.Config, replicas int) []kmsg.CreateTopicsResponseTopicConfig {
	v := h.deps.Views.View()
	out := make([]kmsg.CreateTopicsResponseTopicConfig, 0, len(setting.Topics()))
	for _, def := range setting.Topics() {
		in := h.topicSynonyms(v, def, entries, replicas)[0]
		c := kmsg.NewCreateTopicsResponseTopicConfig()
		c.Name, c.Value, c.Source = def.Name, &in.value, int8(in.source)
		out = append(out, c)
	}
	return out
}
