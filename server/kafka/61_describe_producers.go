package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var describeProducersAPI = deduplicated(
	register(61, 0, (*handlers).describeProducers, describeProducersRule).frames(listFrames),
	func(req *kmsg.DescribeProducersRequest) {
		req.Topics = distinctPartitions(
			req.Topics,
			func(t *kmsg.DescribeProducersRequestTopic) (string, *[]int32) { return t.Topic, &t.Partitions },
			func(n *int32) int32 { return *n },
		)
	},
)

var describeProducersRule = eachOf(func(r *kmsg.DescribeProducersRequest) *[]kmsg.DescribeProducersRequestTopic { return &r.Topics },
	func(a *aclChecker, _ *kmsg.DescribeProducersRequest, t *kmsg.DescribeProducersRequestTopic) int16 {
		return a.refuses(permission{acl.Read, acl.Topic, t.Topic})
	}, func(resp *kmsg.DescribeProducersResponse, t *kmsg.DescribeProducersRequestTopic, code int16) {
		out := kmsg.DescribeProducersResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.DescribeProducersResponseTopicPartition{Partition: p, ErrorCode: code})
		}
		resp.Topics = append(resp.Topics, out)
	})

// describeProducers lists each partition's active producers and open transactions (KIP-664).
func (h *partitionHandlers) describeProducers(_ context.Context, _ *call, req *kmsg.DescribeProducersRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeProducersResponse)
	for _, t := range req.Topics {
		ot := kmsg.NewDescribeProducersResponseTopic()
		ot.Topic = t.Topic
		for _, n := range t.Partitions {
			op := kmsg.NewDescribeProducersResponseTopicPartition()
			op.Partition = n
			producers, err := h.deps.Partitions.Producers(t.Topic, n)
			if err != nil {
				text := err.Error()
				op.ErrorCode, op.ErrorMessage = codeOf(err), &text
			}
			for _, p := range producers {
				a := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
				a.ProducerID = p.ID
				a.ProducerEpoch = int32(p.Epoch)
				a.LastSequence = p.LastSequence
				a.LastTimestamp = p.LastTimestamp
				a.CoordinatorEpoch, a.CurrentTxnStartOffset = p.CoordinatorEpoch, int64(p.TransactionStart)
				op.ActiveProducers = append(op.ActiveProducers, a)
			}
			ot.Partitions = append(ot.Partitions, op)
		}
		resp.Topics = append(resp.Topics, ot)
	}
	return resp
}
