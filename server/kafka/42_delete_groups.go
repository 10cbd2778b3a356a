package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var deleteGroupsAPI = deduplicated(register(42, 3, (*handlers).deleteGroups, deleteGroupsRule), func(req *kmsg.DeleteGroupsRequest) {
	req.Groups = distinct(req.Groups, itself)
})

var deleteGroupsRule = eachName(acl.Delete, acl.Group, func(r *kmsg.DeleteGroupsRequest) *[]string { return &r.Groups },
	func(resp *kmsg.DeleteGroupsResponse, g *string, code int16) {
		resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: *g, ErrorCode: code})
	})

// deleteGroups removes groups without live members of any kind, with their offsets. As on Kafka,
// offsets in ZooKeeper stay, unless the request has kafkaext.WholeGroupTag.
func (h *groupHandlers) deleteGroups(ctx context.Context, c *call, req *kmsg.DeleteGroupsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DeleteGroupsResponse)
	resp.Groups = make([]kmsg.DeleteGroupsResponseGroup, len(req.Groups))
	v := h.deps.Views.View()
	wholeGroup := c.wholeGroup || deletesWholeGroupsUntagged(c.clientID)
	each(len(req.Groups), func(i int) {
		out := kmsg.NewDeleteGroupsResponseGroup()
		out.Group = req.Groups[i]
		// With version 1, this also requires that this broker is the coordinator.
		out.ErrorCode = h.refuseGroup(v, out.Group, 1)
		if out.ErrorCode == 0 {
			out.ErrorCode = h.deleteGroup(ctx, &statepb.DeleteGroup{Group: out.Group, KeepZookeeper: !wholeGroup})
		}
		resp.Groups[i] = out
	})
	return resp
}

// deletesWholeGroupsUntagged recognizes the tools of 0.11.0, which send no tag. They report the whole group
// as deleted, so an offset that stayed would make its next consumer skip records.
func deletesWholeGroupsUntagged(clientID string) bool {
	return clientID == kafkaext.CLIID || clientID == kafkaext.ConsoleID || clientID == kafkaext.VerifierID
}

func (h *groupHandlers) deleteGroup(ctx context.Context, cmd *statepb.DeleteGroup) int16 {
	r, f := h.doGroup(ctx, &statepb.Command{Body: &statepb.Command_DeleteGroup{DeleteGroup: cmd}})
	if r.GetCode() == statepb.Code_NOT_EMPTY {
		return kerr.NonEmptyGroup.Code
	}
	return f
}
