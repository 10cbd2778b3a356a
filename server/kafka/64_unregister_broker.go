package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var unregisterBrokerAPI = register(64, 0, (*handlers).unregisterBroker, clusterRule(acl.Alter))

func (h *clusterHandlers) unregisterBroker(ctx context.Context, _ *call, req *kmsg.UnregisterBrokerRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.UnregisterBrokerResponse)
	resp.ErrorCode, resp.ErrorMessage = h.unregister(ctx, id.BrokerID(req.BrokerID), kerr.BrokerIDNotRegistered).codeAndMessage()
	return resp
}

// unregister removes an offline broker's registration. It rejects a live broker, which would
// immediately register again. (Apache Kafka hides such a broker from clients until it restarts.)
func (h *clusterHandlers) unregister(ctx context.Context, b id.BrokerID, unknown *kerr.Error) *fault {
	switch row, ok := h.deps.Views.View().Broker(b); {
	case !ok || row.Liveness == state.Unregistered:
		return faultOf(unknown, fmt.Sprintf("node %d is not registered", b))
	case row.Liveness == state.Live:
		return faultOf(kerr.InvalidRequest, fmt.Sprintf("broker %d is still running; stop it first", b))
	}
	return resultFault(h.propose(ctx, 0, &statepb.Command{
		Body: &statepb.Command_UnregisterBroker{UnregisterBroker: &statepb.UnregisterBroker{Broker: int32(b)}}}))
}
