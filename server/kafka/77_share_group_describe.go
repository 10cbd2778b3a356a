package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var shareGroupDescribeAPI = deduplicated(
	register(77, 1, (*handlers).shareGroupDescribe, shareGroupDescribeRule).from(1),
	func(req *kmsg.ShareGroupDescribeRequest) {
		req.GroupIDs = distinct(req.GroupIDs, itself)
	},
)

var shareGroupDescribeRule = both(
	eachName(acl.Describe, acl.Group, func(r *kmsg.ShareGroupDescribeRequest) *[]string { return &r.GroupIDs },
		func(resp *kmsg.ShareGroupDescribeResponse, g *string, code int16) {
			out := kmsg.NewShareGroupDescribeResponseGroup()
			out.GroupID, out.ErrorCode = *g, code
			resp.Groups = append(resp.Groups, out)
		}),
	filterResponse(showShareGroups),
)

// shareGroupDescribe shows share groups (KIP-932).
func (h *groupHandlers) shareGroupDescribe(ctx context.Context, c *call, req *kmsg.ShareGroupDescribeRequest) kmsg.Response {
	if resp, ok := h.forward(ctx, c, req, groupWait); ok {
		return resp
	}
	resp := req.ResponseKind().(*kmsg.ShareGroupDescribeResponse)
	for _, name := range req.GroupIDs {
		g := kmsg.NewShareGroupDescribeResponseGroup()
		g.GroupID, g.ErrorCode = name, kerr.NotCoordinator.Code
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}

// showShareGroups is showConsumerGroups for share groups.
func showShareGroups(a *aclChecker, resp *kmsg.ShareGroupDescribeResponse) {
	for i := range resp.Groups {
		g := &resp.Groups[i]
		g.AuthorizedOperations = a.operations(g.AuthorizedOperations, acl.Group, g.GroupID)
		hidden := func(topic string) bool { return !a.can(permission{acl.Describe, acl.Topic, topic}) }
		if slices.ContainsFunc(g.Members, func(m kmsg.ShareGroupDescribeResponseGroupMember) bool {
			return slices.ContainsFunc(m.SubscribedTopicNames, hidden) ||
				slices.ContainsFunc(
					m.Assignment.TopicPartitions,
					func(t kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition) bool {
						return hidden(t.Topic)
					},
				)
		}) {
			f := faultOf(kerr.TopicAuthorizationFailed, "the group subscribes to topics that the client is not authorized to describe")
			g.ErrorCode, g.ErrorMessage, g.Members = f.code, f.message(), nil
		}
	}
}
