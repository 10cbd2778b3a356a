package state

import (
	"slices"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// MemberView is the assignment of a ZooKeeper-based consumer in a group that the coordinator assigns
// (ZooKeeperGroup.Coordinated). The consumer sees no other member, and only the Assigned partitions of its
// topics, so it claims exactly those. The three sets mean the same as in ConsumerMember.
//
// The member views are stored in ZooKeeperGroup.Members, whose elements (Shown) are the consumers' registrations. A
// claim is the owner znode that a consumer creates for a partition.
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
