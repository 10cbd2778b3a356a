package state

import (
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A group has two sides: its ZooKeeper-based consumers and its Kafka-protocol members. They share partitions and
// offsets unless a setting separates them (configs_sides.go). This file converts a group when that setting changes.
// Only with shared sides do the consumers see a generation, a frozen list of members and topics, in place of the live
// znodes.

// SeparateMembers calls fn for each ephemeral registration of a group with separate sides, in ascending
// ID, until it returns false. Members lists those of other groups.
func (v *View) SeparateMembers(group string, fn func(memberID string, z *Znode) bool) {
	if v.SidesSeparate(group) {
		v.liveRegistrations(group, fn)
	}
}

// runsOnBothSides reports whether a group has both ZooKeeper-based and Kafka-protocol members.
func (t *tables) runsOnBothSides(g *Group) bool {
	return len(g.Members) > 0 && t.hasLiveRegistration(g.Name)
}

// obstacleToJoining returns why a group's separate sides cannot be joined, with the remedy, or "".
func (s *groupsOwner) obstacleToJoining(group string, chosen []*statepb.OffsetItem) string {
	// Both sides may be reading the same partition, which a shared group never allows.
	if g, _ := s.groups.get(group); s.read.runsOnBothSides(g) {
		return "it has both ZooKeeper-based and Kafka-protocol members: stop those of one side first"
	}
	return s.offsetsOwner.obstacleToJoiningOffsets(group, chosen)
}

// convertSides adapts an existing group to its setting, which has just changed. chosen are the offsets
// at which joined sides continue.
func (s *groupsOwner) convertSides(group string, chosen []*statepb.OffsetItem) {
	if s.separate(group) {
		s.offsetsOwner.separateOffsets(group) // first: it needs the generation
		s.endGenerations(group)
	} else {
		s.offsetsOwner.joinOffsets(group, chosen)
	}
	s.bumpGroupVersion(group) // what the coordinator has decided so far is stale
	s.changed(Change{Kind: GroupChanged, Group: group})
}

// endGenerations returns a group's ZooKeeper-based consumers to the live tree. They all rebalance, because
// their member views or the placeholders may have kept partitions from them.
func (s *groupsOwner) endGenerations(group string) {
	old, published := s.zooKeeperGroups.get(group)
	if !published {
		return
	}
	s.dropZooKeeperGroup(group)
	zx, ids := s.zxid(), GroupDir(group)+"/ids"
	if _, ok := s.read.znodes.get(znodeKey(ids)); ok {
		s.znodesOwner.bumpParent(ids, 0, zx) // a watch fires only if the list is newer, also after a reconnection
	}
	s.notifyGeneration(old, &ZooKeeperGroup{Group: group, Withdrawn: true}, zx)
}

// deleteKafkaSide deletes a group with separate sides as Kafka does, which leaves its znodes.
func (s *groupsOwner) deleteKafkaSide(g *Group) *statepb.Result {
	switch {
	case len(g.Members) > 0:
		return s.refuse(statepb.Code_NOT_EMPTY, "group %s has members", g.Name)
	case !g.ByKafka() && !s.read.hasOffsets(g.Name):
		return s.refuse(statepb.Code_UNKNOWN_GROUP, "group %s exists only in ZooKeeper", g.Name)
	}
	zx := s.zxid()
	s.offsetsOwner.dropGroupShares(g.Name)
	s.offsetsOwner.dropGroupOffsets(g.Name, zx)
	s.transactionsOwner.forgetStaged(g.Name, "", -1)
	s.groups.del(g.Name)
	_, hasDir := s.read.znodes.get(znodeKey(GroupDir(g.Name)))
	s.keepRowWhileUsed(g.Name, hasDir)
	s.changed(Change{Kind: GroupChanged, Group: g.Name})
	return &statepb.Result{Zxid: int64(zx)}
}
