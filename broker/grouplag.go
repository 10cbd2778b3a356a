package broker

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/lag"
)

// tagLags adds lag.Tag to the existing groups of a response, if the command line asks for it.
func (h *groupHandlers) tagLags(ctx context.Context, req *kmsg.DescribeGroupsRequest, resp *kmsg.DescribeGroupsResponse) {
	if req.IncludeAuthorizedOperations || h.deps.GroupLogs == nil {
		return
	}
	v := h.deps.Views.View()
	stopWaiting := waiting(ctx)
	logs := h.deps.GroupLogs(ctx, v, req.Groups)
	stopWaiting()
	for i := range resp.Groups {
		rows := []lag.Row{}
		sides := groupcoord.MeasureLag(v, resp.Groups[i].Group, logs)
		for _, s := range sides {
			for _, p := range s.Partitions {
				rows = append(rows, lag.Row{TopicPartition: p.TopicPartition, Position: p.Position,
					ZooKeeper: s.Kind == groupcoord.ZooKeeperSide, Gone: p.Gone})
			}
		}
		if len(sides) > 0 {
			setLag(&resp.Groups[i], rows)
		}
	}
}

func setLag(g *kmsg.DescribeGroupsResponseGroup, rows []lag.Row) {
	data, _ := json.Marshal(rows) // strings and numbers always marshal
	g.UnknownTags.Set(lag.Tag, data)
}

// hideLags removes the partitions of topics that the client may not describe, as OffsetFetch does.
func hideLags(a *aclChecker, g *kmsg.DescribeGroupsResponseGroup) {
	data, tagged := taggedField(&g.UnknownTags, lag.Tag)
	if !tagged || a == nil {
		return
	}
	var rows []lag.Row
	_ = json.Unmarshal(data, &rows) // setLag wrote it
	for i, r := range rows {
		if !a.can(permission{acl.Describe, acl.Topic, r.Topic}) {
			rows[i] = lag.Row{ZooKeeper: r.ZooKeeper, Hidden: true}
		}
	}
	setLag(g, slices.Compact(rows))
}
