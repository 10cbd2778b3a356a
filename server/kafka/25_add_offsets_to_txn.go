package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var addOffsetsToTxnAPI = register(25, 4, (*handlers).addOffsetsToTxn, addOffsetsToTxnRule)

var addOffsetsToTxnRule = topLevel(func(a *aclChecker, r *kmsg.AddOffsetsToTxnRequest) int16 {
	return a.refuses(permission{acl.Write, acl.TransactionalID, r.TransactionalID}, permission{acl.Read, acl.Group, r.Group})
})

// addOffsetsToTxn only needs to open the transaction for the TxnOffsetCommit that follows. It
// always proposes a command, because the local view may be stale.
func (h *transactionHandlers) addOffsetsToTxn(ctx context.Context, _ *call, req *kmsg.AddOffsetsToTxnRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.AddOffsetsToTxnResponse)
	if state.ValidGroupID(req.Group) != "" {
		resp.ErrorCode = kerr.InvalidGroupID.Code
		return resp
	}
	name := text(req.TransactionalID)
	r, err := h.transactAsCoordinator(ctx, name, &statepb.Command{
		Body: &statepb.Command_AddToTransaction{AddToTransaction: &statepb.AddToTransaction{
			Id: name, Producer: req.ProducerID, Epoch: int32(req.ProducerEpoch)}},
	})
	if f := transactionFault(r, err, req.Version >= 2); f != nil {
		resp.ErrorCode = f.code
	}
	return resp
}
