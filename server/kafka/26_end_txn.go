package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var endTxnAPI = register(26, 5, (*handlers).endTxn, endTxnRule)

var endTxnRule = wholeRequest(func(a *aclChecker, r *kmsg.EndTxnRequest) int16 {
	return a.refuses(permission{acl.Write, acl.TransactionalID, r.TransactionalID})
}, func(_ *kmsg.EndTxnRequest, resp *kmsg.EndTxnResponse, code int16) {
	resp.ErrorCode, resp.ProducerID, resp.ProducerEpoch = code, -1, -1
})

// endTxn commits or aborts a transaction without waiting for the markers. From v5 it bumps the
// producer epoch (KIP-890).
func (h *transactionHandlers) endTxn(ctx context.Context, _ *call, req *kmsg.EndTxnRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.EndTxnResponse)
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	name := text(req.TransactionalID)
	r, err := h.transactAsCoordinator(ctx, name, &statepb.Command{
		Body: &statepb.Command_EndTransaction{EndTransaction: &statepb.EndTransaction{
			Id: name, Producer: req.ProducerID, Epoch: int32(req.ProducerEpoch), Commit: req.Commit, NextEpoch: req.Version >= 5}},
	})
	if f := transactionFault(r, err, req.Version >= 2); f != nil {
		resp.ErrorCode = f.code
		return resp
	}
	resp.ProducerID, resp.ProducerEpoch = r.Value, int16(r.Epoch)
	return resp
}
