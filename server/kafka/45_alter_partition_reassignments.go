package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var alterPartitionReassignmentsAPI = deduplicated(
	register(45, 1, (*handlers).alterPartitionReassignments, clusterRule(acl.Alter)).frames(listFrames),
	func(req *kmsg.AlterPartitionAssignmentsRequest) {
		req.Topics = distinctPartitions(
			req.Topics,
			func(t *kmsg.AlterPartitionAssignmentsRequestTopic) (string, *[]kmsg.AlterPartitionAssignmentsRequestTopicPartition) {
				return t.Topic, &t.Partitions
			},
			func(p *kmsg.AlterPartitionAssignmentsRequestTopicPartition) int32 { return p.Partition },
		)
	},
)

// alterPartitionReassignments starts or cancels reassignments (KIP-455). All valid ones are
// proposed as one command.
func (h *topicHandlers) alterPartitionReassignments(
	ctx context.Context,
	_ *call,
	req *kmsg.AlterPartitionAssignmentsRequest,
) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	v, cmd := h.deps.Views.View(), &statepb.ReassignPartitions{}
	var asked []*kmsg.AlterPartitionAssignmentsResponseTopicPartition
	slices.SortStableFunc(req.Topics, func(a, b kmsg.AlterPartitionAssignmentsRequestTopic) int {
		return strings.Compare(a.Topic, b.Topic)
	})
	for _, t := range req.Topics {
		out := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		out.Topic, out.Partitions = t.Topic, make([]kmsg.AlterPartitionAssignmentsResponseTopicPartition, len(t.Partitions))
		for i, p := range t.Partitions {
			o := &out.Partitions[i]
			o.Partition = p.Partition
			r, f := reassignment(v, t.Topic, p, req.Version < 1 || req.AllowReplicationFactorChange)
			o.ErrorCode, o.ErrorMessage = f.codeAndMessage()
			if f == nil {
				cmd.Reassignments, asked = append(cmd.Reassignments, r), append(asked, o)
			}
		}
		resp.Topics = append(resp.Topics, out)
	}
	if len(asked) == 0 {
		return resp
	}
	res, err := h.propose(ctx, req.TimeoutMillis, &statepb.Command{
		Body: &statepb.Command_ReassignPartitions{ReassignPartitions: cmd},
	})
	for i, o := range asked {
		part := res // without a result per reassignment, that of the command applies to each
		if err == nil && len(res.Parts) == len(asked) {
			part = res.Parts[i]
		}
		o.ErrorCode, o.ErrorMessage = resultFault(part, err).codeAndMessage()
	}
	return resp
}

// reassignment validates the request for one partition. Null replicas cancel its reassignment, and resize
// allows the replication factor to change.
func reassignment(
	v *state.View,
	topic string,
	p kmsg.AlterPartitionAssignmentsRequestTopicPartition,
	resize bool,
) (*statepb.Reassignment, *fault) {
	t, ok := v.Topic(topic)
	row, ok2 := v.Partition(topic, p.Partition)
	switch {
	case !ok || !ok2:
		return nil, faultOf(kerr.UnknownTopicOrPartition, "")
	case p.Replicas == nil && !row.Reassigned():
		return nil, faultOf(kerr.NoReassignmentInProgress, "")
	case p.Replicas != nil && len(p.Replicas) == 0:
		return nil, faultOf(kerr.InvalidReplicaAssignment, "the replica list must not be empty")
	case len(p.Replicas) > 0 && slices.Min(p.Replicas) < 0:
		return nil, faultOf(kerr.InvalidReplicaAssignment, "the replica list contains a negative broker ID")
	case len(slices.Compact(slices.Sorted(slices.Values(p.Replicas)))) < len(p.Replicas):
		return nil, faultOf(kerr.InvalidReplicaAssignment, "the replica list contains a broker more than once")
	case p.Replicas != nil && !resize && len(p.Replicas) != len(row.Target()):
		return nil, faultOf(kerr.InvalidReplicationFactor, fmt.Sprintf("The replication factor is changed from %d to %d",
			len(row.Target()), len(p.Replicas)))
	}
	return &statepb.Reassignment{TopicId: t.ID[:], Partition: p.Partition, Replicas: p.Replicas}, nil
}
