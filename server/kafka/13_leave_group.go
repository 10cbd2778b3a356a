package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var leaveGroupAPI = deduplicated(register(13, 5, (*handlers).leaveGroup, leaveGroupRule), func(req *kmsg.LeaveGroupRequest) {
	req.Members = distinct(req.Members, func(m *kmsg.LeaveGroupRequestMember) [2]string {
		if m.InstanceID == nil {
			return [2]string{m.MemberID}
		}
		return [2]string{m.MemberID, "=" + *m.InstanceID} // the prefix tells an empty instance ID from none
	})
})

var leaveGroupRule = topLevel(func(a *aclChecker, r *kmsg.LeaveGroupRequest) int16 {
	return a.refuses(permission{acl.Read, acl.Group, r.Group})
})

// leaveGroup takes members out of a group: one up to v2, several from v3 (KIP-345), with reasons
// from v5 (KIP-800).
func (h *groupHandlers) leaveGroup(ctx context.Context, c *call, req *kmsg.LeaveGroupRequest) kmsg.Response {
	if resp, ok := h.forward(ctx, c, req, groupWait); ok {
		return resp
	}
	resp := req.ResponseKind().(*kmsg.LeaveGroupResponse)
	resp.ErrorCode = kerr.NotCoordinator.Code
	return resp
}
