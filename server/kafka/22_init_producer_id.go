package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var initProducerIDAPI = register(22, 5, (*handlers).initProducerID, initProducerIDRule)

// An idempotent producer needs Write on any topic, or else IdempotentWrite on the cluster (KIP-679).
var initProducerIDRule = wholeRequest(func(a *aclChecker, r *kmsg.InitProducerIDRequest) int16 {
	switch {
	case r.TransactionalID != nil:
		return a.refuses(permission{acl.Write, acl.TransactionalID, *r.TransactionalID})
	case a.cfg.Authorizer.AllowedSomewhere(a.rules, a.who, acl.Write, acl.Topic):
		return 0
	}
	return a.refuses(onCluster(acl.IdempotentWrite))
}, func(_ *kmsg.InitProducerIDRequest, resp *kmsg.InitProducerIDResponse, code int16) {
	resp.ErrorCode, resp.ProducerID, resp.ProducerEpoch = code, -1, -1
})

// producerBlock is the number of producer IDs allocated per command. A restart discards unused
// ones.
const producerBlock = 1000

// producerIDs is this broker's block of producer IDs. held is a cancellable lock that guards next
// and end.
type producerIDs struct {
	held      chan struct{}
	next, end int64 // the unused IDs are next to end-1
	creators  producerCreators
}

func newProducerIDs() producerIDs {
	return producerIDs{held: make(chan struct{}, 1)}
}

// initProducerID returns a fresh ID to an idempotent producer, or the transactional ID's producer
// ID and next epoch. The v3 fields for keeping an ID apply only to transactional producers
// (TransactionCoordinator.handleInitProducerId).
func (h *transactionHandlers) initProducerID(ctx context.Context, c *call, req *kmsg.InitProducerIDRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	if req.TransactionalID != nil {
		h.initTransactionalID(withRequester(ctx, c, *req.TransactionalID), c, req, resp)
		return resp
	}
	pid, f := h.producerID(ctx)
	if f != nil {
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code // retriable for every client
		return resp
	}
	h.pids.creators.add(c)
	resp.ProducerID, resp.ProducerEpoch = pid, 0
	return resp
}

// initTransactionalID fences the previous producer of the transactional ID, after aborting its open
// transaction.
func (h *transactionHandlers) initTransactionalID(
	ctx context.Context,
	c *call,
	req *kmsg.InitProducerIDRequest,
	resp *kmsg.InitProducerIDResponse,
) {
	name := text(*req.TransactionalID)
	switch {
	case name == "", req.Version >= 3 && (req.ProducerID < 0) != (req.ProducerEpoch < 0): // as KafkaApis
		resp.ErrorCode = kerr.InvalidRequest.Code
		return
	case req.TransactionTimeoutMillis <= 0 || int64(req.TransactionTimeoutMillis) > h.cfg.TransactionMaxTimeout.Milliseconds():
		resp.ErrorCode = kerr.InvalidTransactionTimeout.Code
		return
	}
	cmd := &statepb.InitTransactionalId{Id: name, Producer: -1, Epoch: -1, TimeoutMs: req.TransactionTimeoutMillis}
	if req.Version >= 3 {
		cmd.Producer, cmd.Epoch = req.ProducerID, int32(req.ProducerEpoch)
	}
	r, err := h.transactAsCoordinator(ctx, name, &statepb.Command{
		Body: &statepb.Command_InitTransactionalId{InitTransactionalId: cmd},
	})
	// Before v4, a fenced producer gets INVALID_PRODUCER_EPOCH instead of PRODUCER_FENCED (KIP-588).
	if f := transactionFault(r, err, req.Version >= 4); f != nil {
		resp.ErrorCode = f.code
		return
	}
	resp.ProducerID, resp.ProducerEpoch = r.Value, int16(r.Epoch)
}

// producerID takes the next ID of the block, and first allocates a new block through the Raft log if needed.
func (h *transactionHandlers) producerID(ctx context.Context) (int64, *fault) {
	select {
	case h.pids.held <- struct{}{}:
		defer func() { <-h.pids.held }()
	case <-ctx.Done():
		return 0, resultFault(nil, context.Cause(ctx))
	}
	// After a mirror's promotion, the rest of an older block may be in use by the source's producers.
	if h.pids.next == h.pids.end || h.deps.Views.View().NextProducerID()-h.pids.end >= state.PromotionProducerMargin {
		cmd := &statepb.AllocateProducerIds{Broker: int32(h.cfg.ID), Count: producerBlock}
		r, err := h.propose(ctx, 0, &statepb.Command{Body: &statepb.Command_AllocateProducerIds{AllocateProducerIds: cmd}})
		if f := resultFault(r, err); f != nil {
			return 0, f
		}
		h.pids.next, h.pids.end = r.Value, r.Value+producerBlock
	}
	pid := h.pids.next
	h.pids.next++
	return pid, nil
}
