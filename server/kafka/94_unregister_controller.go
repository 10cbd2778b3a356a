package kafka

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var unregisterControllerAPI = register(94, 0, (*handlers).unregisterController, clusterRule(acl.Alter))

// unregisterController unregisters a voter. A node has one registration for both its broker and
// controller roles.
func (h *clusterHandlers) unregisterController(ctx context.Context, _ *call, req *kmsg.UnregisterControllerRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.UnregisterControllerResponse)
	votes := func(m QuorumMember) bool { return m.Votes && m.Broker == id.BrokerID(req.ControllerID) }
	f := faultOf(kerr.ControllerIDNotRegistered, fmt.Sprintf("node %d is not a voter", req.ControllerID))
	if slices.ContainsFunc(h.deps.Quorum(ctx).Members, votes) {
		f = h.unregister(ctx, id.BrokerID(req.ControllerID), kerr.ControllerIDNotRegistered)
	}
	resp.ErrorCode, resp.ErrorMessage = f.codeAndMessage()
	return resp
}
