package console

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// visibleStalls returns the partitions in which records wait for a group that has members but makes no progress
// there. It covers one group, or all for "", by group. It leaves out the
// topics that the visitor may not describe. The leaders look for stalls in the background, so asking is cheap.
func visibleStalls(v *visit, group string) map[string][]display.Stall {
	stalls, _ := v.node.GroupStalls(v.Context(), group) // the lag of a silent broker's partitions is shown as unknown
	hidden := func(s display.Stall) bool { return !v.may(acl.Describe, acl.Topic, s.Topic) }
	byGroup := map[string][]display.Stall{}
	for _, s := range slices.DeleteFunc(stalls, hidden) {
		byGroup[s.Group] = append(byGroup[s.Group], s)
	}
	return byGroup
}

// stateDespiteStalls corrects a state that looks healthy. Kafka calls a group stable as long as its members send heartbeats.
func stateDespiteStalls(severity, state string, stalls []display.Stall) (string, string) {
	if severity == severityOK && len(stalls) > 0 {
		return severityWarning, "Stalled"
	}
	return severity, state
}

// addStalls reports the group's stalled partitions in the words of `barnabas cluster doctor`.
func (b *groupBody) addStalls(v *visit) {
	stalls := visibleStalls(v, b.Name)[b.Name]
	b.Severity, b.State = stateDespiteStalls(b.Severity, b.State, stalls)
	if len(stalls) > 0 {
		b.Stalls = display.DescribeStalls(stalls)
	}
}
