package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var listGroupsAPI = deduplicated(register(16, 5, (*handlers).listGroups, listGroupsRule), func(req *kmsg.ListGroupsRequest) {
	req.StatesFilter, req.TypesFilter = distinct(req.StatesFilter, itself), distinct(req.TypesFilter, itself)
})

var listGroupsRule = filterResponse(func(a *aclChecker, resp *kmsg.ListGroupsResponse) {
	if !a.can(onCluster(acl.Describe)) {
		resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool {
			return !a.can(permission{acl.Describe, acl.Group, g.Group})
		})
	}
})

// listGroups lists the groups that this broker coordinates: all of them, or none, so that tools
// which ask every broker see each group once. v4 filters by state, v5 by type; groups of ZooKeeper
// consumers are "classic" too.
func (h *groupHandlers) listGroups(ctx context.Context, c *call, req *kmsg.ListGroupsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
	resp.Groups = []kmsg.ListGroupsResponseGroup{}
	if ctl, _ := h.deps.Views.View().Controller(); ctl != h.cfg.ID {
		return resp
	}
	if resp, ok := h.forward(ctx, c, req, groupWait); ok {
		if listed, ok := resp.(*kmsg.ListGroupsResponse); ok {
			tagGroupsForMirror(c, h.deps.Views.View(), listed)
			if slices.Contains(req.TypesFilter, display.ZooKeeperSideType) {
				listZooKeeperSides(h.deps.Views.View(), listed)
			}
		}
		return resp
	}
	resp.ErrorCode = kerr.CoordinatorNotAvailable.Code
	return resp
}
