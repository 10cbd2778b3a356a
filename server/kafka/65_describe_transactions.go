package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var describeTransactionsAPI = deduplicated(
	register(65, 0, (*handlers).describeTransactions, describeTransactionsRule).frames(listFrames),
	func(req *kmsg.DescribeTransactionsRequest) {
		req.TransactionalIDs = distinct(req.TransactionalIDs, itself)
	},
)

var describeTransactionsRule = both(
	eachName(acl.Describe, acl.TransactionalID, func(r *kmsg.DescribeTransactionsRequest) *[]string { return &r.TransactionalIDs },
		func(resp *kmsg.DescribeTransactionsResponse, name *string, code int16) {
			resp.TransactionStates = append(resp.TransactionStates, kmsg.DescribeTransactionsResponseTransactionState{
				TransactionalID: *name,
				ErrorCode:       code,
			})
		}),
	filterResponse(func(a *aclChecker, resp *kmsg.DescribeTransactionsResponse) {
		for i := range resp.TransactionStates {
			t := &resp.TransactionStates[i]
			t.Topics = slices.DeleteFunc(t.Topics, func(t kmsg.DescribeTransactionsResponseTransactionStateTopic) bool {
				return !a.can(permission{acl.Describe, acl.Topic, t.Topic})
			})
		}
	}),
)

// describeTransactions shows transactional ids (KIP-664). Partitions are those of an open
// transaction, or those that lack its marker.
func (h *transactionHandlers) describeTransactions(_ context.Context, _ *call, req *kmsg.DescribeTransactionsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeTransactionsResponse)
	v := h.deps.Views.View()
	for _, name := range req.TransactionalIDs {
		out := kmsg.NewDescribeTransactionsResponseTransactionState()
		out.TransactionalID, out.StartTimestamp = name, -1
		t, ok := v.Transaction(text(name))
		if !ok {
			out.ErrorCode = kerr.TransactionalIDNotFound.Code
			if name == "" {
				out.ErrorCode = kerr.InvalidRequest.Code
			}
			resp.TransactionStates = append(resp.TransactionStates, out)
			continue
		}
		out.State = t.String()
		out.TimeoutMillis = t.TimeoutMs
		out.ProducerID = t.Producer.ID
		out.ProducerEpoch = t.Producer.Epoch
		if t.Phase != state.NoTransaction {
			out.StartTimestamp = t.BeganWall
		}
		t.Partitions.Each(func(p state.TopicIDPartition, _ int32) {
			topic, ok := v.TopicByID(p.Topic)
			if !ok {
				return // deleted
			}
			if n := len(out.Topics); n == 0 || out.Topics[n-1].Topic != topic.Name {
				ot := kmsg.NewDescribeTransactionsResponseTransactionStateTopic()
				ot.Topic = topic.Name
				out.Topics = append(out.Topics, ot)
			}
			ot := &out.Topics[len(out.Topics)-1]
			ot.Partitions = append(ot.Partitions, p.Partition)
		})
		resp.TransactionStates = append(resp.TransactionStates, out)
	}
	return resp
}
