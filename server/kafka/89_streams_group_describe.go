package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var streamsGroupDescribeAPI = deduplicated(
	register(89, 1, (*handlers).streamsGroupDescribe, streamsGroupDescribeRule),
	func(req *kmsg.StreamsGroupDescribeRequest) {
		req.Groups = distinct(req.Groups, itself)
	},
)

var streamsGroupDescribeRule = both(
	eachName(acl.Describe, acl.Group, func(r *kmsg.StreamsGroupDescribeRequest) *[]string { return &r.Groups },
		func(resp *kmsg.StreamsGroupDescribeResponse, g *string, code int16) {
			out := kmsg.NewStreamsGroupDescribeResponseGroup()
			out.Group, out.ErrorCode = *g, code
			resp.Groups = append(resp.Groups, out)
		}),
	filterResponse(showStreamsGroups),
)

// streamsGroupDescribe shows groups of Kafka Streams applications that the coordinator assigns
// (KIP-1071). v1 names the assignor.
func (h *groupHandlers) streamsGroupDescribe(ctx context.Context, c *call, req *kmsg.StreamsGroupDescribeRequest) kmsg.Response {
	if resp, ok := h.forward(ctx, c, req, groupWait); ok {
		return resp
	}
	resp := req.ResponseKind().(*kmsg.StreamsGroupDescribeResponse)
	for _, name := range req.Groups {
		g := kmsg.NewStreamsGroupDescribeResponseGroup()
		g.Group, g.ErrorCode, g.AuthorizedOperations = name, kerr.NotCoordinator.Code, notAsked
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}

// showStreamsGroups is showConsumerGroups for Kafka Streams applications.
func showStreamsGroups(a *aclChecker, resp *kmsg.StreamsGroupDescribeResponse) {
	for i := range resp.Groups {
		g := &resp.Groups[i]
		g.AuthorizedOperations = a.operations(g.AuthorizedOperations, acl.Group, g.Group)
		if g.Topology == nil {
			continue
		}
		for _, s := range g.Topology.Subtopologies {
			names := append(slices.Clone(s.SourceTopics), s.RepartitionSinkTopics...)
			for _, internal := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
				names = append(names, internal.Topic)
			}
			if slices.ContainsFunc(names, func(t string) bool { return !a.can(permission{acl.Describe, acl.Topic, t}) }) {
				f := faultOf(kerr.TopicAuthorizationFailed,
					"the group subscribes to topics that the client is not authorized to describe")
				g.ErrorCode = f.code
				g.ErrorMessage = f.message()
				g.Members = nil
				g.Topology = nil
				g.TopologyDescription = nil
				break
			}
		}
	}
}
