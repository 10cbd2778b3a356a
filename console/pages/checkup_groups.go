package pages

import (
	"context"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// stalledMembers reports the ZooKeeper-based consumers that do not follow the coordinator's assignment.
func (a *advice) stalledMembers(g *state.Legacy) {
	if !g.HasViews() {
		return
	}
	var stalled []string
	for _, m := range g.Members {
		if m.View != nil && m.View.Stalled {
			stalled = append(stalled, state.Clip(m.ID))
		}
	}
	if len(stalled) > 0 {
		a.add(severityWarning, "Group "+g.Group, "%s stalled and left partitions unread: %s. A consumer that has given up tries again when a member joins or leaves. "+
			"Check the log of each stalled consumer, and restart it.", display.Count(len(stalled), "member"), abbreviate(stalled))
	}
}

// stallFinder is implemented by a Node that can collect the stalled partitions of the cluster.
type stallFinder interface {
	GroupStalls(ctx context.Context, group string) ([]display.Stall, []id.BrokerID)
}

// stalledPartitions reports each group that has stopped reading a partition.
func (a *advice) stalledPartitions(stalls []display.Stall) {
	byGroup := map[string][]display.Stall{}
	for _, s := range stalls {
		byGroup[s.Group] = append(byGroup[s.Group], s)
	}
	for _, group := range slices.Sorted(maps.Keys(byGroup)) {
		a.add(severityWarning, "Group "+group, "%s", display.DescribeStalls(byGroup[group]))
	}
}
