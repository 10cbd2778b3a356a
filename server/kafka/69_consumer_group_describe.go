package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var consumerGroupDescribeAPI = deduplicated(
	register(69, 1, (*handlers).consumerGroupDescribe, consumerGroupDescribeRule),
	func(req *kmsg.ConsumerGroupDescribeRequest) {
		req.Groups = distinct(req.Groups, itself)
	},
)

var consumerGroupDescribeRule = both(
	eachName(acl.Describe, acl.Group, func(r *kmsg.ConsumerGroupDescribeRequest) *[]string { return &r.Groups },
		func(resp *kmsg.ConsumerGroupDescribeResponse, g *string, code int16) {
			out := kmsg.NewConsumerGroupDescribeResponseGroup()
			out.Group, out.ErrorCode = *g, code
			resp.Groups = append(resp.Groups, out)
		}),
	filterResponse(showConsumerGroups),
)

// consumerGroupDescribe describes KIP-848 groups. For others, GROUP_ID_NOT_FOUND makes tools fall
// back to DescribeGroups. v1 adds the member type.
func (h *groupHandlers) consumerGroupDescribe(ctx context.Context, c *call, req *kmsg.ConsumerGroupDescribeRequest) kmsg.Response {
	if resp, ok := h.forward(ctx, c, req, groupWait); ok {
		return resp
	}
	resp := req.ResponseKind().(*kmsg.ConsumerGroupDescribeResponse)
	for _, name := range req.Groups {
		g := kmsg.NewConsumerGroupDescribeResponseGroup()
		g.Group, g.ErrorCode, g.AuthorizedOperations = name, kerr.NotCoordinator.Code, notAsked
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}

// showConsumerGroups hides groups that read topics which the client may not see.
func showConsumerGroups(a *aclChecker, resp *kmsg.ConsumerGroupDescribeResponse) {
	for i := range resp.Groups {
		g := &resp.Groups[i]
		g.AuthorizedOperations = a.operations(g.AuthorizedOperations, acl.Group, g.Group)
		hidden := func(topic string) bool { return !a.can(permission{acl.Describe, acl.Topic, topic}) }
		if slices.ContainsFunc(g.Members, func(m kmsg.ConsumerGroupDescribeResponseGroupMember) bool {
			assigned := slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions)
			return slices.ContainsFunc(m.SubscribedTopics, hidden) ||
				slices.ContainsFunc(assigned, func(t kmsg.AssignmentTopicPartition) bool { return hidden(t.Topic) })
		}) {
			f := faultOf(kerr.TopicAuthorizationFailed, "the group subscribes to topics that the client is not authorized to describe")
			g.ErrorCode, g.ErrorMessage, g.Members = f.code, f.message(), nil
		}
	}
}
