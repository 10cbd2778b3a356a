package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var joinGroupAPI = register(11, 9, (*handlers).joinGroup, joinGroupRule).frames(listFrames)

var joinGroupRule = recheckAfterWait(func(a *aclChecker, r *kmsg.JoinGroupRequest) int16 {
	return a.refuses(permission{acl.Read, acl.Group, r.Group})
},
	func(r *kmsg.JoinGroupRequest, resp *kmsg.JoinGroupResponse, code int16) {
		resp.ErrorCode, resp.Generation, resp.MemberID = code, -1, r.MemberID
		if r.Version < 7 {
			resp.Protocol = new(string)
		}
	})

// joinGroup waits at the coordinator until the join phase completes. v1 adds the rebalance timeout,
// v4 MEMBER_ID_REQUIRED (KIP-394), v5 static members (KIP-345), v8 a reason and v9 SkipAssignment
// (KIP-814).
func (h *groupHandlers) joinGroup(ctx context.Context, c *call, req *kmsg.JoinGroupRequest) kmsg.Response {
	if resp, ok := h.forward(ctx, c, req, 0); ok {
		return resp
	}
	resp := req.ResponseKind().(*kmsg.JoinGroupResponse)
	resp.ErrorCode, resp.Generation, resp.MemberID = kerr.NotCoordinator.Code, -1, req.MemberID
	if req.Version < 7 {
		resp.Protocol = new(string)
	}
	return resp
}
