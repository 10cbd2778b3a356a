package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var streamsGroupTopologyDescriptionUpdateAPI = register(93, 0, (*handlers).streamsGroupTopologyDescriptionUpdate, streamsGroupTopologyDescriptionUpdateRule)

var streamsGroupTopologyDescriptionUpdateRule = topLevel(func(a *aclChecker, r *kmsg.StreamsGroupTopologyDescriptionUpdateRequest) int16 {
	return a.refuses(permission{acl.Read, acl.Group, r.Group})
})

// streamsGroupTopologyDescriptionUpdate stores the human-readable topology description that the
// coordinator requested from a member (KIP-1331).
func (h *groupHandlers) streamsGroupTopologyDescriptionUpdate(
	ctx context.Context,
	c *call,
	req *kmsg.StreamsGroupTopologyDescriptionUpdateRequest,
) kmsg.Response {
	if resp, ok := h.forward(ctx, c, req, groupWait); ok {
		return resp
	}
	resp := req.ResponseKind().(*kmsg.StreamsGroupTopologyDescriptionUpdateResponse)
	resp.ErrorCode = kerr.NotCoordinator.Code
	return resp
}
