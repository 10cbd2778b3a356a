package state

import (
	"slices"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// MemberView is the assignment of a ZooKeeper-based consumer in a group that the coordinator assigns
// (ZooKeeperGroup.Coordinated). The consumer sees no other member, and only the Assigned partitions of its
// topics, so it claims exactly those. The three sets mean the same as in ConsumerMember.
type MemberView struct {
	// The member holds Assigned and Revoking. No partition is held by two members of a group, of
	// either kind, and only its holder can claim it.
	Assigned, Revoking, Target PartitionSet

	Stalled  bool    // it has not followed its member view for some time
	Changed  id.ZXID // when it was last asked to rebalance, or 0: later claims acknowledge Assigned
	Notified id.ZXID // when its watch on the member list last fired

	Progress RebalanceProgress // outlives its connection
}

// Holds reports whether the member may be reading a partition.
func (m *MemberView) Holds(p TopicIDPartition) bool {
	return m != nil && (m.Assigned.Has(p) || m.Revoking.Has(p))
}

// MemberViewOf returns a member's view, or nil if it has none.
func (g *ZooKeeperGroup) MemberViewOf(memberID string) *MemberView {
	if m := g.Shows(memberID); m != nil {
		return m.MemberView
	}
	return nil
}

// HasMemberViews reports whether the coordinator assigns the partitions of the published members.
func (g *ZooKeeperGroup) HasMemberViews() bool { return g != nil && g.Coordinated }

// Holder returns the member whose member view holds a partition, or nil.
func (g *ZooKeeperGroup) Holder(p TopicIDPartition) *Shown {
	if !g.HasMemberViews() {
		return nil
	}
	if i := slices.IndexFunc(g.Members, func(m *Shown) bool { return m.MemberView.Holds(p) }); i >= 0 {
		return g.Members[i]
	}
	return nil
}

// rebalancesSince returns when a member was last asked to rebalance. It will release older claims.
func (g *ZooKeeperGroup) rebalancesSince(memberID string) id.ZXID {
	if view := g.MemberViewOf(memberID); view != nil {
		return view.Changed
	}
	return g.Zxid
}

// ClaimOf returns the owner znode that a member's current session has for a partition, or nil.
func (v *View) ClaimOf(group, memberID string, p TopicIDPartition) *Znode {
	return v.claimOf(group, memberID, p)
}

func (t *tables) claimOf(group, memberID string, p TopicIDPartition) *Znode {
	owner := t.ownerZnode(group, p)
	if owner == nil {
		return nil
	}
	registration, ok := t.znodes.get(znodeKey(GroupDir(group) + "/ids/" + memberID))
	if !ok || registration.Stat.Session() != owner.Stat.Session() {
		return nil
	}
	return owner
}

// ownerZnode returns a partition's owner znode under the name that JVM consumers use, or nil.
func (t *tables) ownerZnode(group string, p TopicIDPartition) *Znode {
	topic, ok := t.names.get(string(p.Topic[:]))
	if !ok {
		return nil
	}
	z, _ := t.znodes.get(znodeKey(GroupDir(group) + "/owners/" + topic.Name + "/" + strconv.Itoa(int(p.Partition))))
	return z
}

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
		return AssignByClient, source + v.viewsAdvice(row)
	case row != nil && row.SharedBecause != "":
		return AssignByClient, row.SharedBecause
	}
	return AssignByClient, "no member has been identified as a JVM consumer"
}

// viewsAdvice returns a clause that recommends member views to a group that has opted out only by the
// cluster's default and would benefit, or "".
func (v *View) viewsAdvice(row *ZooKeeperGroup) string {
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

func (m *MemberView) size() (n int) {
	if m == nil {
		return 0
	}
	for _, set := range [...]PartitionSet{m.Assigned, m.Revoking, m.Target} {
		for _, t := range set {
			n += 64 + 4*len(t.Partitions)
		}
	}
	return rowSize + n
}
