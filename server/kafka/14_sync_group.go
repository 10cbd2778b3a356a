package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var syncGroupAPI = register(14, 5, (*handlers).syncGroup, syncGroupRule).frames(listFrames)

var syncGroupRule = recheckAfterWait(func(a *aclChecker, r *kmsg.SyncGroupRequest) int16 {
	return a.refuses(permission{acl.Read, acl.Group, r.Group})
},
	func(_ *kmsg.SyncGroupRequest, resp *kmsg.SyncGroupResponse, code int16) { resp.ErrorCode = code })

// syncGroup distributes the group leader's assignment; other members wait for it at the
// coordinator. v3 adds static members, and v5 checks the protocol.
func (h *groupHandlers) syncGroup(ctx context.Context, c *call, req *kmsg.SyncGroupRequest) kmsg.Response {
	if resp, ok := h.forward(ctx, c, req, 0); ok {
		return resp
	}
	resp := req.ResponseKind().(*kmsg.SyncGroupResponse)
	resp.ErrorCode, resp.MemberAssignment = kerr.NotCoordinator.Code, []byte{}
	return resp
}
