package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Later versions are inter-broker only.
var addPartitionsToTxnAPI = deduplicated(
	register(24, 3, (*handlers).addPartitionsToTxn, addPartitionsToTxnRule).frames(listFrames),
	func(req *kmsg.AddPartitionsToTxnRequest) {
		req.Topics = distinctPartitions(
			req.Topics,
			func(t *kmsg.AddPartitionsToTxnRequestTopic) (string, *[]int32) { return t.Topic, &t.Partitions },
			func(n *int32) int32 { return *n },
		)
	},
)

// addPartitionsToTxn opens a transaction or adds partitions to it. As in Kafka, none is added if
// one is unknown. It always proposes a command, because a transaction that is open in the local
// view may already have ended.
func (h *transactionHandlers) addPartitionsToTxn(ctx context.Context, _ *call, req *kmsg.AddPartitionsToTxnRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
	v := h.deps.Views.View()
	add := &statepb.AddToTransaction{Id: text(req.TransactionalID), Producer: req.ProducerID, Epoch: int32(req.ProducerEpoch)}
	rejected := false
	for _, topic := range req.Topics {
		t := kmsg.NewAddPartitionsToTxnResponseTopic()
		t.Topic = topic.Topic
		row, ok := v.Topic(topic.Topic)
		for _, n := range topic.Partitions {
			out := kmsg.NewAddPartitionsToTxnResponseTopicPartition()
			out.Partition = n
			switch {
			case !ok || n < 0 || n >= row.Partitions:
				out.ErrorCode, rejected = kerr.UnknownTopicOrPartition.Code, true
			case row.Mirror != "":
				out.ErrorCode, rejected = kerr.InvalidTopicException.Code, true
			default:
				add.Partitions = append(add.Partitions, &statepb.TopicPartitions{TopicId: row.ID[:], Partitions: []int32{n}})
			}
			t.Partitions = append(t.Partitions, out)
		}
		resp.Topics = append(resp.Topics, t)
	}
	code := int16(0)
	if rejected {
		code = kerr.OperationNotAttempted.Code
	} else if len(add.Partitions) > 0 {
		r, err := h.transactAsCoordinator(ctx, add.Id, &statepb.Command{
			Body: &statepb.Command_AddToTransaction{AddToTransaction: add},
		})
		// Before v2, a fenced producer gets INVALID_PRODUCER_EPOCH instead of PRODUCER_FENCED (KIP-588).
		if f := transactionFault(r, err, req.Version >= 2); f != nil {
			code = f.code
		}
	}
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			if out := &resp.Topics[i].Partitions[j]; out.ErrorCode == 0 {
				out.ErrorCode = code
			}
		}
	}
	return resp
}

// addPartitionsToTxnRule rejects the whole request if any topic is unauthorized.
func addPartitionsToTxnRule(_ context.Context, a *aclChecker, request kmsg.Request) (func(kmsg.Response), bool) {
	req := request.(*kmsg.AddPartitionsToTxnRequest)
	left, refused := splitDenied(req.Topics, func(t *kmsg.AddPartitionsToTxnRequestTopic) int16 {
		return a.refuses(permission{acl.Write, acl.TransactionalID, req.TransactionalID}, permission{acl.Write, acl.Topic, t.Topic})
	})
	if refused == nil {
		return nil, false
	}
	for _, t := range left {
		refused = append(refused, refusedItem[kmsg.AddPartitionsToTxnRequestTopic]{t, kerr.OperationNotAttempted.Code})
	}
	return func(resp kmsg.Response) {
		r := resp.(*kmsg.AddPartitionsToTxnResponse)
		for i := range refused {
			out := kmsg.NewAddPartitionsToTxnResponseTopic()
			out.Topic = refused[i].item.Topic
			for _, n := range refused[i].item.Partitions {
				out.Partitions = append(out.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{
					Partition: n,
					ErrorCode: refused[i].code,
				})
			}
			r.Topics = append(r.Topics, out)
		}
	}, true
}
