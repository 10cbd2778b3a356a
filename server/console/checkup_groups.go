package console

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	keys "github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// These are the checkup's checks of groups. A state.ZooKeeperGroup is the coordinator's record of a group's
// ZooKeeper-based consumers. If it has views, the coordinator assigns their partitions. In a fallback, it has
// left that to the consumers again.

// stalledMembers reports the ZooKeeper-based consumers that do not follow the coordinator's assignment.
func (a *advice) stalledMembers(g *state.ZooKeeperGroup) {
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
		a.add(severityWarning, "Group "+g.Group,
			"%s stalled and left partitions unread: %s. "+
				"A consumer that has given up tries again when a member joins or leaves. "+
				"Check the log of each stalled consumer, and restart it.", display.Count(len(stalled), "member"), display.Abbreviate(stalled))
	}
}

// fallbacks mentions each stored fallback, because it outlasts its cause and only an operator removes it.
func (a *advice) fallbacks() {
	a.view.Configs(state.GroupConfigs, func(c *state.Config) bool {
		if member, _ := c.Get(keys.LegacyFallbackKey); member != "" {
			a.add(severityNote, "Group "+c.Name,
				"It has %s=%s, so its ZooKeeper-based consumers assign the partitions themselves, and all of them stop for each rebalance. "+
					"The coordinator sets this when a member's rebalance listener fails without the whole group's assignment. "+
					"If the listener does not need that, run %s.",
				keys.LegacyFallbackKey, state.Clip(member), shell.Barnabas("config unset group", c.Name, keys.LegacyFallbackKey).Code())
		}
		return true
	})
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

// offsetConflicts reports each group whose Kafka commits keep replacing a non-member's znode writes.
func (a *advice) offsetConflicts() {
	for g := range a.view.Groups {
		if conflict := a.view.OffsetConflict(g.Name); conflict != "" {
			a.add(severityWarning, "Group "+g.Name, "%s", conflict)
		}
	}
}

// topicsReadByBothSides reports each group whose separate sides both have members on one topic.
func (a *advice) topicsReadByBothSides() {
	for g := range a.view.Groups {
		if len(g.Members) == 0 || !a.view.SidesSeparate(g.Name) {
			continue
		}
		ofKafkaSide := kafkaSideTopics(a.view, g)
		both := slices.DeleteFunc(zooKeeperSideTopics(a.view, g.Name), func(topic string) bool { return !ofKafkaSide[topic] })
		if len(both) > 0 {
			a.add(severityWarning, "Group "+g.Name, "Its sides are separate, and both have members that read %s, "+
				"so the group receives each record twice. That is expected if they are different applications. "+
				"If they are one, stop the members of one side, run `%s`, and start them again.",
				display.Abbreviate(both), display.JoinSidesCommand(g.Name))
		}
	}
}
