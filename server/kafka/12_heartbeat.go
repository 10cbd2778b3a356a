package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var heartbeatAPI = register(12, 4, (*handlers).heartbeat, heartbeatRule)

var heartbeatRule = topLevel(func(a *aclChecker, r *kmsg.HeartbeatRequest) int16 {
	return a.refuses(permission{acl.Read, acl.Group, r.Group})
})

// heartbeat renews a member's session, and returns REBALANCE_IN_PROGRESS during a rebalance. v3
// adds static members.
func (h *groupHandlers) heartbeat(ctx context.Context, c *call, req *kmsg.HeartbeatRequest) kmsg.Response {
	if resp, ok := h.forward(ctx, c, req, groupWait); ok {
		return resp
	}
	resp := req.ResponseKind().(*kmsg.HeartbeatResponse)
	resp.ErrorCode = kerr.NotCoordinator.Code
	return resp
}
