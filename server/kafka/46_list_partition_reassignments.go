package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var listPartitionReassignmentsAPI = deduplicated(
	register(46, 0, (*handlers).listPartitionReassignments, clusterRule(acl.Describe)),
	func(req *kmsg.ListPartitionReassignmentsRequest) {
		req.Topics = distinctPartitions(
			req.Topics,
			func(t *kmsg.ListPartitionReassignmentsRequestTopic) (string, *[]int32) { return t.Topic, &t.Partitions },
			func(p *int32) int32 { return *p },
		)
	},
)

// listPartitionReassignments lists the reassignments in progress. A null topic list selects all
// partitions.
func (h *topicHandlers) listPartitionReassignments(
	_ context.Context,
	_ *call,
	req *kmsg.ListPartitionReassignmentsRequest,
) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
	v := h.deps.Views.View()
	var out *kmsg.ListPartitionReassignmentsResponseTopic
	look := func(topic string, n int32, p *state.Partition) {
		if !p.Reassigned() {
			return
		}
		if out == nil || out.Topic != topic {
			resp.Topics = append(resp.Topics, kmsg.ListPartitionReassignmentsResponseTopic{Topic: topic})
			out = &resp.Topics[len(resp.Topics)-1]
		}
		out.Partitions = append(out.Partitions, kmsg.ListPartitionReassignmentsResponseTopicPartition{
			Partition:        n,
			Replicas:         brokerIDs(p.Replicas),
			AddingReplicas:   brokerIDs(p.Arriving()),
			RemovingReplicas: brokerIDs(p.Removing),
		})
	}
	for _, t := range req.Topics {
		for _, n := range t.Partitions {
			if p, ok := v.Partition(t.Topic, n); ok {
				look(t.Topic, n, p)
			}
		}
	}
	if req.Topics == nil {
		v.Topics(func(t *state.Topic) bool {
			v.Partitions(t.Name, func(n int32, p *state.Partition) bool { look(t.Name, n, p); return true })
			return true
		})
	}
	return resp
}
