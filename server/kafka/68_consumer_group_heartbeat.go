package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var consumerGroupHeartbeatAPI = register(68, 1, (*handlers).consumerGroupHeartbeat, consumerGroupHeartbeatRule).frames(listFrames)

var consumerGroupHeartbeatRule = topLevel(func(a *aclChecker, r *kmsg.ConsumerGroupHeartbeatRequest) int16 {
	return a.refusesMember(r.Group, r.SubscribedTopicNames)
})

// consumerGroupHeartbeat forwards a KIP-848 heartbeat. A member joins with epoch 0, reports its
// partitions, receives its assignment, and leaves with epoch -1 (-2 for a temporary leave). v1 adds
// regex subscriptions and client-generated member IDs.
func (h *groupHandlers) consumerGroupHeartbeat(ctx context.Context, c *call, req *kmsg.ConsumerGroupHeartbeatRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	if h.protocolDisabled(c, consumerProtocol, req.Group) {
		resp.ErrorCode = kerr.UnsupportedVersion.Code
		return resp
	}
	if resp, ok := h.forward(ctx, c, req, groupWait); ok {
		return resp
	}
	resp.ErrorCode = kerr.NotCoordinator.Code
	return resp
}
