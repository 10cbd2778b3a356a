package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/topology"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var streamsGroupHeartbeatAPI = register(88, 1, (*handlers).streamsGroupHeartbeat, streamsGroupHeartbeatRule).frames(listFrames)

var streamsGroupHeartbeatRule = topLevel(func(a *aclChecker, r *kmsg.StreamsGroupHeartbeatRequest) int16 { // createInternal authorizes topic creation
	return a.refusesMember(r.Group, topicsOf(cmp.Or(r.Topology, new(kmsg.StreamsGroupHeartbeatRequestTopology))))
})

// streamsGroupHeartbeat forwards a stream thread's heartbeat (KIP-1071). A member joins with epoch
// 0 and its topology, reports its tasks, receives its assignment, and leaves with epoch -1 (-2 for
// a temporary leave). v1 widens the acceptable recovery lag field.
func (h *groupHandlers) streamsGroupHeartbeat(ctx context.Context, c *call, req *kmsg.StreamsGroupHeartbeatRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.StreamsGroupHeartbeatResponse)
	resp.Status = []kmsg.StreamsGroupHeartbeatResponseStatus{} // not null in Kafka's error responses
	if h.protocolDisabled(c, streamsProtocol, req.Group) {
		resp.ErrorCode = kerr.UnsupportedVersion.Code
		return resp
	}
	answer, ok := h.forward(ctx, c, req, groupWait)
	if !ok {
		resp.ErrorCode = kerr.NotCoordinator.Code
		return resp
	}
	resp = answer.(*kmsg.StreamsGroupHeartbeatResponse)
	for i := range resp.Status {
		if st := &resp.Status[i]; st.StatusCode == int8(topology.MissingInternal) {
			st.StatusDetail += h.createInternal(ctx, c, req.Group)
		}
	}
	return resp
}

// createInternal creates a topology's missing internal topics, which members see on their next
// heartbeat. It returns a status suffix that describes any failures.
func (h *groupHandlers) createInternal(ctx context.Context, c *call, group string) string {
	v := h.deps.Views.View()
	row, ok := v.Group(group)
	if !ok || row.Streams == nil {
		return ""
	}
	_, problem := topology.Of(row.Streams.Topology, func(name string) int32 { // resolves it against the topics that exist
		if t, ok := v.Topic(name); ok {
			return t.Partitions
		}
		return 0
	})
	if problem == nil {
		return ""
	}
	partitions := 0
	for _, t := range problem.Create {
		partitions += int(min(t.Partitions, state.MaxPartitions))
	}
	if f := checkRequestLimits(len(problem.Create), partitions); f != nil {
		return "; Creation failed: " + f.text + "."
	}
	faults := make([]*fault, len(problem.Create))
	acls := h.aclChecker(c)
	h.changeEach(ctx, len(problem.Create), eachLimit, func(ctx context.Context, i int) {
		if acls.refusesNewTopic(problem.Create[i].Name) != 0 {
			faults[i] = faultOf(kerr.TopicAuthorizationFailed, "the application is not authorized to create the topic")
			return
		}
		faults[i] = h.createInternalTopic(ctx, c, v, &problem.Create[i])
	})
	var failed []string
	for i, f := range faults {
		if f != nil && f.code != kerr.TopicAlreadyExists.Code { // created concurrently for another member
			failed = append(failed, fmt.Sprintf("%s (%s)", problem.Create[i].Name, f.text))
		}
	}
	if len(failed) == 0 {
		return ""
	}
	return "; Creation failed: " + strings.Join(failed, ", ") + "."
}

func (h *groupHandlers) createInternalTopic(ctx context.Context, c *call, v *state.View, t *state.AppTopic) *fault {
	w := topicSpec{name: t.Name, partitions: t.Partitions, replication: t.Replication, configs: map[string]string{}}
	if w.replication <= 0 {
		w.replication = -1
	}
	for _, kv := range t.Configs {
		w.configs[kv.Name] = kv.Value
	}
	if state.InternalTopic(t.Name) {
		return faultOf(kerr.InvalidTopicException, "")
	}
	plan, f := h.planTopic(v, &w)
	if f != nil {
		return f
	}
	// Charge a separate call: muting the heartbeat's connection could expire the member's session.
	if f := h.throttle.chargeMutations(&call{principal: c.principal, clientID: c.clientID}, len(plan.assignments), true); f != nil {
		return f
	}
	return resultFault(h.propose(ctx, int32(groupWait.Milliseconds()), plan.command()))
}

// topicsOf are all topics of a Kafka Streams application.
func topicsOf(t *kmsg.StreamsGroupHeartbeatRequestTopology) (names []string) {
	for _, s := range t.Subtopologies {
		names = append(append(names, s.SourceTopics...), s.RepartitionSinkTopics...)
		for _, internal := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			names = append(names, internal.Topic)
		}
	}
	return names
}
