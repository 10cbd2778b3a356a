package state

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The coordinator can assign the partitions of ZooKeeper-based consumers by giving each a MemberView. It
// plans on a state that may be outdated, so the checks here keep every partition to one holder.
//
// A member holds the Assigned and Revoking partitions of its member view, and owns those whose owner znode its session
// has created. A command applies only at the ZooKeeperGroup.Number and Revision that it was planned on. With Next it
// starts a generation, and without it changes member views within the current one.

// publishMemberViews changes some members' views, and optionally starts a generation with them.
//
// In c, Rebalances asks a member to rebalance, which it must do to follow a changed member view. A member view's
// Changed and Notified are the zxids of that request and of the last event on the member's watch. Progress is how far
// its node has seen that rebalance get.
func (s *groupsOwner) publishMemberViews(c *statepb.PublishViews) *statepb.Result {
	old, ok := s.zooKeeperGroups.get(c.Group)
	if !ok {
		old = &ZooKeeperGroup{Group: c.Group}
	}
	switch _, exists := s.groups.get(c.Group); {
	case s.meta.Level < MemberViewsLevel:
		return s.refuse(statepb.Code_LEVEL, "member views need feature level %d", MemberViewsLevel)
	case !exists:
		return s.refuse(statepb.Code_UNKNOWN_GROUP, "there is no group %s", c.Group)
	case c.Generation != old.Number, c.Revision != old.Revision, c.Next == nil && !old.Coordinated:
		return s.refuse(statepb.Code_STALE, "group %s has changed", c.Group)
	}
	views := memberViewsAfter(old, c)
	if why := s.checkMemberViews(old, c, views); why != "" {
		return s.refuse(statepb.Code_STALE, "group %s: %s", c.Group, why)
	}
	zx := s.zxid()
	for _, m := range c.Views {
		if m.Rebalances {
			views[m.Id].Changed = zx
		}
		if m.Rebalances && views[m.Id].Progress == RebalanceFailing { // its next attempts may succeed
			views[m.Id].Progress = RebalanceUnfinished
		}
		// Notified fires the member's watch on the member list. A new topic makes it rebalance without that.
		if m.Rebalances && !m.SeesNewTopic {
			views[m.Id].Notified = zx
		}
	}
	g := *old
	if c.Next != nil {
		g = s.coordinatedGeneration(old, c.Next, zx)
	}
	if s.meta.Level >= GroupFactsLevel {
		g.kafkaDigest = string(c.KafkaSide)
		g.kafkaDecides = c.KafkaDecidesAssignor && s.meta.Level >= GroupFieldsLevel
	}
	g.Revision = old.Revision + 1
	g.Members = slices.Clone(g.Members)
	for i, m := range g.Members {
		if m.MemberView != views[m.ID] {
			g.Members[i] = &Shown{ID: m.ID, Node: m.Node, MemberView: views[m.ID]}
		}
	}
	s.zooKeeperGroups.put(c.Group, &g)
	if c.Next != nil {
		s.notifyTopics(old, &g, zx)
		s.recordRebalance(c.Group, s.generationRecord(old, &g, c.Next.Rebalance))
	}
	// A wildcard consumer must learn of a new topic first, or it has no queue for its partitions.
	s.changed(Change{Kind: GenerationShown, ZXID: zx, Group: c.Group, Path: GroupDir(c.Group) + "/ids"})
	return &statepb.Result{Zxid: int64(zx), Value: int64(g.Number)}
}

// coordinatedGeneration returns the generation after old, still without member views.
func (s *groupsOwner) coordinatedGeneration(old *ZooKeeperGroup, c *statepb.PublishGeneration, zx id.ZXID) ZooKeeperGroup {
	g := ZooKeeperGroup{Group: old.Group, Number: old.Number + 1, Index: uint64(s.index), Zxid: zx, Coordinated: true,
		AllTopics: c.AllTopics, AllZxid: old.AllZxid, Reserved: old.Reserved, Strategy: c.Strategy}
	s.showTopics(&g, c, zx, old)
	s.showMembers(&g, &ZooKeeperGroup{}, &statepb.PublishGeneration{Group: old.Group, Members: c.Members}, zx)
	g.deleted = s.deletedTopicsOf(old, &g)
	return g
}

// memberViewsAfter returns the member view of each member that the group has after c. Those that c names are new
// objects, which the caller may modify.
func memberViewsAfter(old *ZooKeeperGroup, c *statepb.PublishViews) map[string]*MemberView {
	views := map[string]*MemberView{}
	if c.Next == nil {
		for _, m := range old.Members {
			views[m.ID] = m.MemberView
		}
	}
	for _, memberID := range c.Next.GetMembers() {
		views[memberID] = old.MemberViewOf(memberID)
		if views[memberID] == nil {
			// Leaving the shared view fires no watch, and the member's claims remain current.
			views[memberID] = &MemberView{Notified: old.IDs.Pzxid}
		}
	}
	for _, m := range c.Views {
		if was := views[m.Id]; was != nil {
			views[m.Id] = &MemberView{
				Assigned: partsRow(m.Assigned),
				Revoking: partsRow(m.Revoking),
				Target:   partsRow(m.Target),
				Stalled:  m.Stalled,
				Changed:  was.Changed,
				Notified: was.Notified,
				Progress: was.Progress,
			}
		}
	}
	return views
}

// checkMemberViews returns why the member views in c no longer fit the group's owner znodes and members, or "".
func (s *groupsOwner) checkMemberViews(old *ZooKeeperGroup, c *statepb.PublishViews, views map[string]*MemberView) (why string) {
	holders := map[TopicIDPartition]int{}
	for _, view := range views {
		slices.Concat(view.Assigned, view.Revoking).Each(func(p TopicIDPartition, _ int32) { holders[p]++ })
	}
	for _, m := range c.Views {
		was, is := old.MemberViewOf(m.Id), views[m.Id]
		if is == nil {
			return Clip(m.Id) + " is not a member"
		}
		if was == nil {
			was = &MemberView{}
		}
		slices.Concat(was.Assigned, was.Revoking, is.Assigned, is.Revoking).Each(func(p TopicIDPartition, _ int32) {
			granted, dropped := !was.Holds(p), !is.Holds(p)
			revoked := is.Revoking.Has(p) && !was.Revoking.Has(p)
			topic, exists := s.read.names.get(string(p.Topic[:]))
			unchanged := !granted && !dropped && !revoked
			if why != "" || !exists || unchanged {
				return
			}
			owns := s.read.claimOf(c.Group, m.Id, p) != nil
			kafkaMember, byLeader := s.holders().member(c.Group, topic.Name, p.Partition)
			takenByOther := !owns && (kafkaMember != nil || byLeader || s.read.ownerZnode(c.Group, p) != nil)
			switch {
			case granted && (holders[p] > 1 || takenByOther):
				why = fmt.Sprintf("%s-%d is not free", topic.Name, p.Partition)
			case dropped && owns:
				why = fmt.Sprintf("%s-%d has not been released", topic.Name, p.Partition)
			case revoked && !owns:
				// Only a deletion after this entry acknowledges the revocation. A member that has
				// released the partition earlier may be about to claim it again.
				why = fmt.Sprintf("the holder of %s-%d is rebalancing", topic.Name, p.Partition)
			}
		})
	}
	return why
}

// checkMemberViewClaim rejects a claim of a partition that the coordinator assigns, unless the session's
// member holds it.
func (s *groupsOwner) checkMemberViewClaim(session int64, c *statepb.ClaimOwner) *statepb.Result {
	g, _ := s.zooKeeperGroups.get(c.Group)
	topic, covered := g.Topic(OwnersTopic(c.Topic))
	partition, _ := claimPartition(c.Name)
	if !g.HasMemberViews() || !covered || partition < 0 {
		return nil
	}
	if member, _ := s.read.memberOf(session, c.Group); g.MemberViewOf(member).Holds(TopicIDPartition{topic.ID, partition}) {
		return nil
	}
	return s.refuse(statepb.Code_NODE_EXISTS, "the coordinator has not assigned partition %d of %s to this consumer",
		partition, topic.Name)
}

// explainSharedView records why a group's members have no member views.
func (s *groupsOwner) explainSharedView(c *statepb.ExplainSharedView) *statepb.Result {
	old, ok := s.zooKeeperGroups.get(c.Group)
	switch {
	case s.meta.Level < MemberViewsLevel:
		return s.refuse(statepb.Code_LEVEL, "member views need feature level %d", MemberViewsLevel)
	case !ok:
		return s.refuse(statepb.Code_STALE, "group %s has no generation", c.Group)
	}
	g := *old
	g.SharedBecause, g.Nonconforming = c.Reason, c.Nonconforming
	if s.meta.Level >= GroupFieldsLevel {
		g.nonconformity = Nonconformity(c.Nonconformity)
	}
	s.zooKeeperGroups.put(c.Group, &g)
	return &statepb.Result{Zxid: int64(s.meta.ZXID)}
}
