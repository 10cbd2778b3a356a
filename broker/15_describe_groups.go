package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
)

var describeGroupsAPI = deduplicated(register(15, 6, (*handlers).describeGroups, describeGroupsRule), func(req *kmsg.DescribeGroupsRequest) {
	req.Groups = distinct(req.Groups, itself)
})

var describeGroupsRule = both(eachName(acl.Describe, acl.Group, func(r *kmsg.DescribeGroupsRequest) *[]string { return &r.Groups },
	func(resp *kmsg.DescribeGroupsResponse, g *string, code int16) {
		out := kmsg.NewDescribeGroupsResponseGroup()
		out.Group, out.ErrorCode, out.AuthorizedOperations = *g, code, notAsked
		resp.Groups = append(resp.Groups, out)
	}), filterResponse(func(a *aclChecker, resp *kmsg.DescribeGroupsResponse) {
	for i := range resp.Groups {
		g := &resp.Groups[i]
		g.AuthorizedOperations = a.operations(g.AuthorizedOperations, acl.Group, g.Group)
	}
}))

// describeGroups shows groups of all kinds as the coordinator sees them. v3 has permitted
// operations, v4 static members, v6 an error for a group that does not exist ("Dead" before).
func (h *groupHandlers) describeGroups(ctx context.Context, c *call, req *kmsg.DescribeGroupsRequest) kmsg.Response {
	if resp, ok := h.forward(ctx, c, req, groupWait); ok {
		return resp
	}
	resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
	for _, name := range req.Groups {
		g := kmsg.NewDescribeGroupsResponseGroup()
		g.Group, g.ErrorCode, g.AuthorizedOperations = name, kerr.NotCoordinator.Code, notAsked
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}
