package kafka

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var describeGroupsAPI = deduplicated(
	register(15, 6, (*handlers).describeGroups, describeGroupsRule),
	func(req *kmsg.DescribeGroupsRequest) {
		req.Groups = distinct(req.Groups, itself)
	},
)

var describeGroupsRule = both(eachName(acl.Describe, acl.Group, func(r *kmsg.DescribeGroupsRequest) *[]string { return &r.Groups },
	func(resp *kmsg.DescribeGroupsResponse, g *string, code int16) {
		out := kmsg.NewDescribeGroupsResponseGroup()
		out.Group, out.ErrorCode, out.AuthorizedOperations = *g, code, notAsked
		resp.Groups = append(resp.Groups, out)
	}), filterResponse(func(a *aclChecker, resp *kmsg.DescribeGroupsResponse) {
	for i := range resp.Groups {
		g := &resp.Groups[i]
		g.AuthorizedOperations = a.operations(g.AuthorizedOperations, acl.Group, g.Group)
		hideZooKeeperOffsets(a, g)
		hideLags(a, g)
	}
}))

// describeGroups shows groups of all kinds as the coordinator sees them. v3 has permitted
// operations, v4 static members, v6 an error for a group that does not exist ("Dead" before).
func (h *groupHandlers) describeGroups(ctx context.Context, c *call, req *kmsg.DescribeGroupsRequest) kmsg.Response {
	if resp, ok := h.forward(ctx, c, req, groupWait); ok {
		described, ok := resp.(*kmsg.DescribeGroupsResponse)
		if ok && c.clientID == kafkaext.CLIID {
			for i := range described.Groups {
				tagAssignment(h.deps.Views.View(), &described.Groups[i])
				tagZooKeeperSide(h.deps.Views.View(), &described.Groups[i])
			}
		}
		if ok && c.clientID == kafkaext.LagID {
			h.tagLags(ctx, req, described)
		}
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

// tagAssignment adds kafkaext.AssignmentTag to a group with ZooKeeper-based members.
func tagAssignment(v *state.View, g *kmsg.DescribeGroupsResponseGroup) {
	var a display.Assignment
	row, exists := v.Group(g.Group)
	a.Mode, a.Reason = v.AssignedBy(g.Group)
	if !exists || a.Mode == "" {
		return
	}
	for _, r := range slices.Backward(row.Rebalances) {
		if r.Kind == state.KindZooKeeper {
			a.Moved = r.Moved()
			break
		}
	}
	data, _ := json.Marshal(a) // strings always marshal
	g.UnknownTags.Set(kafkaext.AssignmentTag, data)
}
