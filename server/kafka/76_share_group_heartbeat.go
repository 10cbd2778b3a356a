package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var shareGroupHeartbeatAPI = register(76, 1, (*handlers).shareGroupHeartbeat, shareGroupHeartbeatRule).from(1).frames(listFrames)

var shareGroupHeartbeatRule = topLevel(func(a *aclChecker, r *kmsg.ShareGroupHeartbeatRequest) int16 {
	return a.refusesMember(r.GroupID, r.SubscribedTopicNames)
})

// shareGroupHeartbeat forwards a KIP-932 heartbeat. A member joins with epoch 0, receives a
// non-exclusive assignment, and leaves with epoch -1.
func (h *groupHandlers) shareGroupHeartbeat(ctx context.Context, c *call, req *kmsg.ShareGroupHeartbeatRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ShareGroupHeartbeatResponse)
	if resp, ok := h.forward(ctx, c, req, groupWait); ok {
		return resp
	}
	resp.ErrorCode = kerr.NotCoordinator.Code
	return resp
}
