package state

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A generation is a frozen copy of a group's registrations and topics, from which all members compute the same
// assignment. A placeholder is a synthetic registration in it that stands in for Kafka-protocol members.
//
// The coordinator publishes a generation as the group's ZooKeeperGroup row, and completes it when the rebalance has
// ended. Members then read the row's Members and Topics in place of the live znodes, unless it is Withdrawn.
// ZooKeeper-based consumers rebalance only when a watch fires, so this file also decides which paths change for
// them. Here all members see the same. groups_memberviews.go gives each its own member view.

// placeholderOwner is the ephemeral owner of placeholder registrations. No session or broker has
// it.
const placeholderOwner = brokerEphemeral | 1<<40

// publishGeneration freezes the registrations and topics that a group's ZooKeeper-based members
// see, so that all compute their assignments from the same input.
func (s *groupsOwner) publishGeneration(c *statepb.PublishGeneration) *statepb.Result {
	old, ok := s.zooKeeperGroups.get(c.Group)
	if !ok {
		old = &ZooKeeperGroup{Group: c.Group}
	}
	group, exists := s.groups.get(c.Group)
	if ValidGroupID(c.Group) != "" || !exists {
		return s.refuse(statepb.Code_UNKNOWN_GROUP, "there is no group %s", c.Group)
	}
	groupChanged := c.GroupVersion != 0 && group.Version != c.GroupVersion
	if c.Generation != old.Number+1 || groupChanged || s.separate(c.Group) {
		return s.refuse(statepb.Code_STALE, "group %s has changed", c.Group)
	}
	zx := s.zxid()
	g := &ZooKeeperGroup{
		Group:     c.Group,
		Number:    c.Generation,
		Index:     uint64(s.index),
		Zxid:      zx,
		Withdrawn: c.Withdraw,
		IDs:       old.IDs,
		AllTopics: c.AllTopics,
		AllZxid:   old.AllZxid,
		Reserved:  old.Reserved,
		Strategy:  c.Strategy,
		Revision:  old.Revision,
	}
	// These fields say why the members have no member views, and are kept while there are members.
	if len(c.Members) > 0 {
		g.SharedBecause, g.Nonconforming, g.nonconformity = old.SharedBecause, old.Nonconforming, old.nonconformity
	}
	if !c.Withdraw {
		s.showTopics(g, c, zx, old)
		s.showMembers(g, old, c, zx)
		// These marks keep positions in a deleted topic out of a new topic of the same name (groups_recreated.go).
		g.deleted = s.deletedTopicsOf(old, g)
	}
	// In an interim generation, consumers do not see the partitions that Kafka-protocol members still hold, and so
	// can rebalance without waiting for a slow member.
	if c.OmitHeld && s.meta.Level >= GroupFactsLevel {
		g.Omitted = group.heldPartitions()
	}
	g.Complete = len(g.Members) == 0
	s.zooKeeperGroups.put(c.Group, g)
	s.notifyGeneration(old, g, zx)
	s.recordRebalance(c.Group, s.generationRecord(old, g, c.Rebalance))
	return &statepb.Result{Zxid: int64(zx), Value: int64(g.Number)}
}

// heldPartitions returns what the members of a consumer group may be reading.
func (g *Group) heldPartitions() PartitionSet {
	var held PartitionSetBuilder
	for _, m := range g.Members {
		if m.Consumer == nil {
			continue
		}
		for _, t := range slices.Concat(m.Consumer.Assigned, m.Consumer.Revoking) {
			held.Add(t.TopicID, t.Partitions...)
		}
	}
	return held.Set()
}

// showMembers fills in the registrations of generation g, which follows old, and the Stat of their
// directory. A new Pzxid there makes the members rebalance.
func (s *groupsOwner) showMembers(g, old *ZooKeeperGroup, c *statepb.PublishGeneration, zx id.ZXID) {
	dir := GroupDir(c.Group) + "/ids"
	for _, memberID := range c.Members {
		if z, ok := s.read.znodes.get(znodeKey(dir + "/" + memberID)); ok && !z.Null {
			g.Members = append(g.Members, &Shown{ID: memberID, Node: *z})
		}
	}
	for _, p := range c.Placeholders {
		topics := placeholderTopics(p)
		if m := old.Shows(p.Id); m != nil && m.Placeholder && bytes.Equal(registrationTopics(m.Node.Data), topics) {
			g.Members = append(g.Members, m)
			continue
		}
		data := fmt.Appendf(nil, `{"version":1,"subscription":%s,"pattern":"static","timestamp":"%d"}`, topics, s.wallMs)
		z := Znode{Data: data, Stat: s.newStat(zx, placeholderOwner), Dialect: DialectJVM}
		g.Members = append(g.Members, &Shown{ID: p.Id, Placeholder: true, Node: z})
	}
	slices.SortFunc(g.Members, func(a, b *Shown) int { return cmp.Compare(a.ID, b.ID) })
	g.Members = slices.CompactFunc(g.Members, func(a, b *Shown) bool { return a.ID == b.ID })
	wasShared := old.Number > 0 && !old.Withdrawn && !old.Coordinated && len(old.Omitted) == 0
	sameMembers := wasShared && slices.EqualFunc(old.Members, g.Members, sameShown)
	if sameMembers && g.topicWatchesNotifyAll(old, c.ListTells) { // every member rebalances without another event
		return
	}
	if z, ok := s.read.znodes.get(znodeKey(dir)); ok {
		g.IDs = z.Stat
	}
	g.IDs.Pzxid, g.IDs.Children = zx, int32(len(g.Members))
}

// sameShown reports whether two registrations have the same ID and subscription. Members watch only
// the list of IDs, so a changed subscription must be signalled as a change of that list.
func sameShown(a, b *Shown) bool {
	if a.ID != b.ID || a.Node.Stat.Mzxid == b.Node.Stat.Mzxid {
		return a.ID == b.ID
	}
	was, _ := ParseRegistration(a.Node.Data)
	is, _ := ParseRegistration(b.Node.Data)
	return was.Key() == is.Key()
}

// topicWatchesNotifyAll reports whether a watch on a topic or on the topic list fires for every member. All
// members must rebalance, including those that read none of the changed topics. listTells means that each
// member with a topic filter reads a topic that was created or deleted.
func (g *ZooKeeperGroup) topicWatchesNotifyAll(old *ZooKeeperGroup, listTells bool) bool {
	listFires := listTells && old.AllZxid != g.AllZxid
	topicFires := func(s Subscription) bool {
		is, _ := g.Topic(s.Topic)
		was, _ := old.Topic(s.Topic)
		return is != was
	}
	for _, m := range g.Members {
		reg, _ := ParseRegistration(m.Node.Data)
		watchesList := reg.Pattern != "static"
		notified := listFires && watchesList || slices.ContainsFunc(reg.Topics, topicFires)
		if !notified && !m.Placeholder {
			return false
		}
	}
	return true
}

// placeholderTopics is the subscription of a placeholder.
func placeholderTopics(p *statepb.Placeholder) []byte {
	topics := slices.Sorted(slices.Values(p.Topics))
	b := []byte{'{'}
	for i, t := range topics {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(strconv.AppendQuote(b, t), ":1"...)
	}
	return append(b, '}')
}

// registrationTopics returns the subscription in a placeholder's registration.
func registrationTopics(raw []byte) []byte {
	_, rest, _ := bytes.Cut(raw, []byte(`"subscription":`))
	topics, _, _ := bytes.Cut(rest, []byte(`,"pattern"`))
	return topics
}

// showTopics fills in the topics of generation g, which follows old: those that members name and, if
// c asks for it, the list of all.
func (s *groupsOwner) showTopics(g *ZooKeeperGroup, c *statepb.PublishGeneration, zx id.ZXID, old *ZooKeeperGroup) {
	names := slices.Clone(c.Topics)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		st := ShownTopic{Name: name}
		if t, ok := s.read.topics.get(name); ok {
			st.ID, st.Partitions = t.ID, t.Partitions
		}
		g.Topics = append(g.Topics, st)
	}
	if !c.AllTopics {
		return
	}
	_, all := s.read.topics.collect("")
	for _, t := range all {
		// Consumers of 0.8.1 cannot exclude internal topics from a filter, so a group sees one only
		// if a member names it.
		hidden := InternalTopic(t.Name) && !slices.Contains(c.Topics, t.Name)
		if !hidden && hasZnodes(t.Name, s.meta.Level) {
			g.All = append(g.All, t.Name)
		}
	}
	if !old.AllTopics || old.Withdrawn || !slices.Equal(old.All, g.All) {
		g.AllZxid = zx
	}
}

// notifyGeneration emits GenerationShown for each path whose content changes for members.
func (s *groupsOwner) notifyGeneration(old, g *ZooKeeperGroup, zx id.ZXID) {
	notify := func(path string) { s.changed(Change{Kind: GenerationShown, ZXID: zx, Group: g.Group, Path: path}) }
	all := old.Number == 0 || old.Withdrawn || g.Withdrawn // switching from or to the live tree
	ids := GroupDir(g.Group) + "/ids"
	if all || old.IDs.Pzxid != g.IDs.Pzxid {
		notify(ids)
	}
	for _, m := range g.Members {
		if o := old.Shows(m.ID); !all && o != nil && o.Node.Stat.Mzxid != m.Node.Stat.Mzxid {
			notify(ids + "/" + m.ID)
		}
	}
	for _, m := range old.Members {
		if g.Shows(m.ID) == nil {
			notify(ids + "/" + m.ID)
		}
	}
	s.notifyTopics(old, g, zx)
}

// notifyTopics is the part of notifyGeneration for the paths below /brokers.
func (s *groupsOwner) notifyTopics(old, g *ZooKeeperGroup, zx id.ZXID) {
	notify := func(path string) { s.changed(Change{Kind: GenerationShown, ZXID: zx, Group: g.Group, Path: path}) }
	all := old.Number == 0 || old.Withdrawn || g.Withdrawn
	for _, t := range g.Topics {
		if o, ok := old.Topic(t.Name); all || !ok || o != t {
			notify("/brokers/topics/" + t.Name)
			notify("/brokers/topics/" + t.Name + "/partitions")
		}
	}
	for _, t := range old.Topics {
		if _, ok := g.Topic(t.Name); !ok {
			notify("/brokers/topics/" + t.Name)
			notify("/brokers/topics/" + t.Name + "/partitions")
		}
	}
	if old.AllTopics || g.AllTopics {
		if all || old.AllTopics != g.AllTopics || old.AllZxid != g.AllZxid {
			notify("/brokers/topics")
		}
	}
}

// KindZooKeeper is the Rebalance.Kind for ZooKeeper-based members.
const KindZooKeeper = "legacy"

// generationRecord builds a generation's history record. It omits placeholders, since
// Kafka-protocol members have their own records.
func (s *groupsOwner) generationRecord(old, g *ZooKeeperGroup, r *statepb.Rebalance) *Rebalance {
	out := &Rebalance{WallMs: s.wallMs, Kind: KindZooKeeper, Generation: g.Number, Cause: r.GetCause(), Text: r.GetText(),
		WaitedMs: r.GetWaitedMs(), WaitedFor: r.GetWaitedFor(), Holds: r.GetHolds()}
	count := func(in, other *ZooKeeperGroup) (n int32, alone []string) {
		for _, m := range in.Members {
			if m.Placeholder {
				continue
			}
			n++
			if other.Shows(m.ID) == nil {
				alone = appendBounded(alone, m.ID)
			}
		}
		return n, alone
	}
	out.Before, out.Left = count(old, g)
	out.After, out.Joined = count(g, old)
	return out.WithDetails(s.meta.Level, r)
}

// completeGeneration closes a generation and its record.
func (s *groupsOwner) completeGeneration(c *statepb.CompleteGeneration) *statepb.Result {
	old, ok := s.zooKeeperGroups.get(c.Group)
	if !ok || old.Number != c.Generation || old.Complete {
		return s.refuse(statepb.Code_STALE, "generation %d of group %s is not being claimed", c.Generation, c.Group)
	}
	g := *old
	g.Complete = true
	s.zooKeeperGroups.put(c.Group, &g)
	group, ok := s.groups.get(c.Group)
	if ok && c.Rebalance != nil {
		for i := len(group.Rebalances) - 1; i >= 0; i-- {
			if r := group.Rebalances[i]; r.Kind == KindZooKeeper && r.Generation == c.Generation {
				updated := *r
				updated.WaitedMs, updated.WaitedFor, updated.Holds = c.Rebalance.WaitedMs, c.Rebalance.WaitedFor, c.Rebalance.Holds
				h := *group
				h.Rebalances = slices.Clone(group.Rebalances)
				h.Rebalances[i] = &updated
				s.putGroupRow(&h)
				break
			}
		}
	}
	s.changed(Change{Kind: GroupChanged, Group: c.Group})
	return &statepb.Result{Zxid: int64(s.meta.ZXID)}
}

// dropZooKeeperGroup removes a deleted group's generation and fetch blocks.
func (s *groupsOwner) dropZooKeeperGroup(group string) {
	s.zooKeeperGroups.del(group)
	s.liftFetchBlocks(func(f *FetchBlock) bool { return f.Group == group })
}
