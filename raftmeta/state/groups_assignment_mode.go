package state

import (
	"slices"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// This file decides from the settings who assigns the partitions of a group's ZooKeeper-based consumers, and words
// the reason for operators. Either the consumers run their own assignor on one list of members, or the coordinator
// assigns, by showing each consumer only itself and its partitions (a MemberView). v.meta.MemberViews makes the
// latter the cluster's default.

// Configuration keys that choose how the partitions of ZooKeeper-based consumers are assigned.
const (
	LegacyAssignment        = setting.LegacyAssignmentKey        // of a group: one of the values below
	ClusterLegacyAssignment = setting.ClusterLegacyAssignmentKey // its cluster-wide default
	LegacyAssignor          = setting.LegacyAssignorKey          // of a group: auto, range or roundrobin
)

// Values of LegacyAssignment.
const (
	AssignByClient      = "client"      // members compute the assignment from a shared view
	AssignAuto          = "auto"        // the coordinator assigns JVM consumers with generated IDs
	AssignByCoordinator = "coordinator" // also those with a fixed consumer.id
)

// DefaultLegacyAssignment returns the default of ClusterLegacyAssignment. Migrated clusters, and those
// created before MemberViewsLevel, keep the behavior that their consumers know.
func (v *View) DefaultLegacyAssignment() string {
	if v.meta.MemberViews {
		return AssignAuto
	}
	return AssignByClient
}

// LegacyAssignment returns a group's effective value of that setting, and a sentence on its source.
func (v *View) LegacyAssignment(group string) (value, source string) {
	if v.Level() < MemberViewsLevel {
		return AssignByClient, "assignment by the coordinator needs feature level 8"
	}
	if !v.GateOn(group, GateBarrier) {
		return AssignByClient, "the group's barrier gate is off"
	}
	valid := []string{AssignByClient, AssignAuto, AssignByCoordinator} // a znode write can store any value
	if config, ok := v.Config(GroupConfigs, group); ok {
		if value, _ := config.Get(LegacyAssignment); slices.Contains(valid, value) {
			return value, "the group has " + LegacyAssignment + "=" + value
		}
	}
	if value, _ := v.BrokerSettings(id.NoBroker).Get(ClusterLegacyAssignment); slices.Contains(valid, value) {
		return value, "the cluster has " + ClusterLegacyAssignment + "=" + value
	}
	if v.meta.MemberViews {
		return AssignAuto, "this is the cluster's default for JVM consumers"
	}
	return AssignByClient, upgradedDefault
}

const upgradedDefault = "this is the default in migrated clusters and those created before 0.4.0; set " +
	LegacyAssignment + "=" + AssignAuto + " to change it"

// AssignedBy returns who assigns the partitions of a group's ZooKeeper-based consumers now,
// AssignByCoordinator or AssignByClient, and why. Both are empty if it has no such consumers.
func (v *View) AssignedBy(group string) (mode, reason string) {
	if !v.HasConsumers(group) {
		return "", ""
	}
	row, _ := v.ZooKeeperGroup(group)
	setting, source := v.LegacyAssignment(group)
	switch {
	case row.HasMemberViews():
		if i := slices.IndexFunc(row.Members, func(m *Shown) bool { return m.MemberView.Stalled || m.MemberView.Unfinished() }); i >= 0 {
			source += "; member " + Clip(row.Members[i].ID) + " has not finished its rebalance, and may have left partitions unread"
		}
		return AssignByCoordinator, source
	case setting == AssignByClient:
		return AssignByClient, source + v.memberViewsAdvice(row)
	case row != nil && row.SharedBecause != "":
		return AssignByClient, row.SharedBecause
	}
	return AssignByClient, "no member has been identified as a JVM consumer"
}

// memberViewsAdvice returns a clause that recommends member views to a group that has opted out only by the
// cluster's default and would benefit, or "".
func (v *View) memberViewsAdvice(row *ZooKeeperGroup) string {
	if row == nil {
		return ""
	}
	if _, source := v.LegacyAssignment(row.Group); source != upgradedDefault {
		return ""
	}
	consumers := 0
	for _, m := range row.Members {
		if m.Placeholder {
			continue
		}
		if reg, _ := ParseRegistration(m.Node.Data); reg.Dialect != DialectJVM {
			return ""
		}
		consumers++
	}
	if consumers < 2 {
		return ""
	}
	return ". This group would benefit: its " + strconv.Itoa(consumers) +
		" JVM consumers all rebalance at each join or leave, and then only those whose partitions move would"
}
