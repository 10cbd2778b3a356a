package kafka

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/server/lagtime"
)

// tagLags adds kafkaext.LagTag and kafkaext.LagTimeTag to the existing groups of a response.
func (h *groupHandlers) tagLags(ctx context.Context, req *kmsg.DescribeGroupsRequest, resp *kmsg.DescribeGroupsResponse) {
	if h.deps.GroupLogs == nil {
		return
	}
	v := h.deps.Views.View()
	stopWaiting := waiting(ctx)
	var times map[string][]lagtime.Row
	var wg sync.WaitGroup // so that a silent leader costs only one timeout
	if h.deps.LagTimes != nil {
		wg.Go(func() { times = h.deps.LagTimes(ctx, v, req.Groups) })
	}
	logs := h.deps.GroupLogs(ctx, v, req.Groups)
	wg.Wait()
	stopWaiting()
	walker, sentRanges := groupcoord.LagWalker{View: v, Logs: logs}, groupcoord.TopicSet{}
	for i := range resp.Groups {
		if g, exists := v.Group(resp.Groups[i].Group); exists {
			setLag(&resp.Groups[i], walker.Rows(g, sentRanges))
			if times != nil {
				setLagTime(&resp.Groups[i], times[g.Name])
			}
		}
	}
}

func setLag(g *kmsg.DescribeGroupsResponseGroup, rows []lag.Row) {
	data, _ := json.Marshal(rows) // strings and numbers always marshal
	g.UnknownTags.Set(kafkaext.LagTag, data)
}

func setLagTime(g *kmsg.DescribeGroupsResponseGroup, rows []lagtime.Row) {
	data, _ := json.Marshal(rows) // strings and numbers always marshal
	g.UnknownTags.Set(kafkaext.LagTimeTag, data)
}

// hideLags removes the partitions of topics that the client may not describe, as OffsetFetch does.
func hideLags(a *aclChecker, g *kmsg.DescribeGroupsResponseGroup) {
	data, tagged := kafkaext.Value(&g.UnknownTags, kafkaext.LagTag)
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
	isRepeated := func(a, b lag.Row) bool { return a.Hidden && b.Hidden && a.ZooKeeper == b.ZooKeeper }
	setLag(g, slices.CompactFunc(rows, isRepeated))
	if data, tagged := kafkaext.Value(&g.UnknownTags, kafkaext.LagTimeTag); tagged {
		var times []lagtime.Row
		_ = json.Unmarshal(data, &times) // setLagTime wrote it
		setLagTime(g, slices.DeleteFunc(times, func(r lagtime.Row) bool { return !a.can(permission{acl.Describe, acl.Topic, r.Topic}) }))
	}
}
