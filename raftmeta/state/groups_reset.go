package state

import (
	"cmp"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A live reset sets the offsets of a running group (docs/dev/design/offsets.md). In the same entry, it takes
// the partitions from their readers:
//   - The coordinator evicts the Kafka-protocol members that hold them, so Kafka's rules reject their commits.
//   - JVM high-level consumers get a watch event. They commit, release their partitions, read the offsets and claim
//     again. A resetMark keeps their commits from applying until then.
//
// Such a consumer claims a partition by creating its owner znode. A group with separate sides (s.separate) has one
// offset in ZooKeeper and another for Kafka's API, and a reset chooses among them. The consumers' ZooKeeperGroup row
// has the list of members that they see. If that row is Coordinated, each has its own MemberView, and can be made to
// rebalance alone.

// LiveResetLevel enables ResetOffsets.
const LiveResetLevel = release012Level

// resetMark marks a partition that was reset under ZooKeeper-based consumers, and that none has claimed at the
// new offset yet.
type resetMark struct {
	topic     string
	partition int32
	zxid      id.ZXID      // of the reset; consumers that registered later have no earlier position
	owner     id.SessionID // reads the offset before its next claim, because it must release first; 0: none
	kafkaSide bool         // the reset includes the offset that OffsetCommit writes
}

func compareResetMarks(a, b resetMark) int {
	return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
}

// eviction records the last live reset that removed Kafka-protocol members.
type eviction struct {
	zxid id.ZXID // the Mzxid of the offsets that it set
	atMs int64   // cluster clock
	// committers has the evicted members in the form of Offset.By, sorted.
	committers []string
}

// evictionMs is how long after an eviction a commit may come from an evicted member. It is twice the default of
// max.poll.interval.ms.
const evictionMs = 10 * 60_000

// resetOffsets applies a live reset completely, or not at all.
func (s *groupsOwner) resetOffsets(c *statepb.ResetOffsets) *statepb.Result {
	if r := s.checkReset(c); r != nil {
		return r
	}
	if !s.separate(c.Group) {
		c = &statepb.ResetOffsets{Group: c.Group, Items: c.Items, Starts: c.Starts, Members: c.Members, By: c.By,
			KafkaSide: true, ZookeeperSide: true}
	}
	marks := s.resetMarksOf(c) // before the eviction, which changes who holds the partitions
	before, _ := s.groups.get(c.Group)
	if c.Members != nil {
		r := s.putGroup(c.Members)
		if r.Code != statepb.Code_OK {
			return r
		}
	}
	zx := s.offsetsOwner.writeReset(c)
	old, _ := s.groups.get(c.Group)
	g := *old
	if c.Members != nil {
		g.eviction = &eviction{zxid: zx, atMs: s.meta.ClockMs, committers: evictedCommitters(before, old)}
	}
	for i := range marks {
		marks[i].zxid = zx
	}
	g.resetMarks = slices.Concat(marks, old.resetMarks)
	slices.SortStableFunc(g.resetMarks, compareResetMarks)
	g.resetMarks = slices.CompactFunc(g.resetMarks, func(a, b resetMark) bool { return compareResetMarks(a, b) == 0 })
	s.putGroupRow(&g)
	s.askToRebalance(c.Group, marks)
	return &statepb.Result{Zxid: int64(zx)}
}

func evictedCommitters(before, after *Group) (committers []string) {
	stays := map[string]bool{}
	for _, m := range after.Members {
		stays[m.ID] = true
	}
	for _, m := range before.Members {
		if !stays[m.ID] {
			committers = append(committers, ClientKey(m.Client)+"@"+m.Host)
		}
	}
	slices.Sort(committers)
	return slices.Compact(committers)
}

// checkReset returns the refusal of a live reset, or nil.
func (s *groupsOwner) checkReset(c *statepb.ResetOffsets) *statepb.Result {
	_, exists := s.groups.get(c.Group)
	switch {
	case s.meta.Level < LiveResetLevel:
		return s.refuse(statepb.Code_LEVEL, "a live reset needs feature level %d", LiveResetLevel)
	case !exists:
		return s.refuse(statepb.Code_UNKNOWN_GROUP, "there is no group %s", Clip(c.Group))
	case c.Members != nil && c.Members.Group != c.Group:
		return s.refuse(statepb.Code_INVALID, "the members belong to another group")
	}
	for _, it := range slices.Concat(c.Items, c.Starts) {
		t, exists := s.read.topics.get(it.Topic)
		if !exists || string(t.ID[:]) != string(it.TopicId) || it.Partition < 0 || it.Partition >= t.Partitions {
			return s.refuse(statepb.Code_UNKNOWN_TOPIC, "there is no partition %s-%d", Clip(it.Topic), it.Partition)
		}
	}
	return nil
}

// resetMarksOf returns a mark, without its zxid, for each partition of c that a ZooKeeper-based consumer owns or
// may be about to claim.
func (s *groupsOwner) resetMarksOf(c *statepb.ResetOffsets) (marks []resetMark) {
	if !c.ZookeeperSide {
		return nil
	}
	mayRead := s.read.consumersMayRead(c.Group)
	for _, it := range c.Items {
		mark := resetMark{topic: it.Topic, partition: it.Partition, kafkaSide: c.KafkaSide}
		if claim := s.holders().owner(c.Group, it.Topic, it.Partition); claim != nil {
			mark.owner = claim.Stat.Session()
		}
		member, _ := s.holders().member(c.Group, it.Topic, it.Partition)
		isKafkaMembers := member != nil && !s.separate(c.Group)
		if mayRead(it.Topic) && !isKafkaMembers {
			marks = append(marks, mark)
		}
	}
	return marks
}

// consumersMayRead returns a predicate for the topics that a group's running ZooKeeper-based consumers may read.
// A filter, or a registration in an unknown format, counts for the topics that the group has ever claimed.
func (t *tables) consumersMayRead(group string) func(topic string) bool {
	named, isOpen := map[string]bool{}, false
	t.liveRegistrations(group, func(_ string, z *Znode) bool {
		reg, _ := ParseRegistration(z.Data)
		isOpen = isOpen || reg.Pattern != "static"
		for _, subscribed := range reg.Topics {
			named[subscribed.Topic] = true
		}
		return true
	})
	return func(topic string) bool {
		if named[topic] {
			return true
		}
		_, wasClaimed := t.znodes.get(znodeKey(GroupDir(group) + "/owners/" + topic))
		return isOpen && wasClaimed
	}
}

// ConsumersMayRead returns a predicate for the topics in which a live reset makes the group's ZooKeeper-based
// consumers rebalance.
func (v *View) ConsumersMayRead(group string) func(topic string) bool {
	return v.consumersMayRead(group)
}

// LiveRegistrations calls fn for each running ZooKeeper-based consumer of a group, on shared or separate sides,
// until fn returns false.
func (v *View) LiveRegistrations(group string, fn func(memberID string, z *Znode) bool) {
	v.liveRegistrations(group, fn)
}

// askToRebalance fires the watch on the member list: of the members whose member views hold the marked partitions or,
// without member views, of all.
func (s *groupsOwner) askToRebalance(group string, marks []resetMark) {
	if len(marks) == 0 {
		return
	}
	ids, zx := GroupDir(group)+"/ids", s.meta.ZXID
	s.znodesOwner.bumpParent(ids, 0, zx) // for consumers that read the live tree
	if old, published := s.zooKeeperGroups.get(group); published {
		g := *old
		if g.Coordinated {
			g.Revision++
			g.Members = s.withHoldersNotified(old, marks)
		} else {
			g.IDs.Pzxid = zx
		}
		s.zooKeeperGroups.put(group, &g)
	}
	s.changed(Change{Kind: GenerationShown, ZXID: zx, Group: group, Path: ids})
}

func (s *groupsOwner) withHoldersNotified(g *ZooKeeperGroup, marks []resetMark) []*Shown {
	members := slices.Clone(g.Members)
	for i, m := range members {
		holds := func(mark resetMark) bool {
			t, exists := s.read.topics.get(mark.topic)
			return exists && m.MemberView.Holds(TopicIDPartition{t.ID, mark.partition})
		}
		if slices.ContainsFunc(marks, holds) {
			view := *m.MemberView
			view.Changed, view.Notified = s.meta.ZXID, s.meta.ZXID
			members[i] = &Shown{ID: m.ID, Node: m.Node, MemberView: &view}
		}
	}
	return members
}

func (g *Group) findResetMark(topic string, partition int32) (int, bool) {
	if g == nil {
		return 0, false
	}
	return slices.BinarySearchFunc(g.resetMarks, resetMark{topic: topic, partition: partition}, compareResetMarks)
}

// AwaitsClaim reports whether no ZooKeeper-based consumer has claimed a partition at the offset of its live reset.
func (g *Group) AwaitsClaim(topic string, partition int32) bool {
	_, marked := g.findResetMark(topic, partition)
	return marked
}

// noteClaimAfterReset removes a partition's reset mark when its owner znode p is created. A consumer reads an offset
// before it claims the partition, so it may have read the old one. The mark then stays, and the consumer must
// rebalance once more.
func (s *groupsOwner) noteClaimAfterReset(path string, p Path) {
	old, _ := s.groups.get(p.Group)
	partition, _ := claimPartition(p.Name)
	i, marked := old.findResetMark(p.Topic, partition)
	if !marked {
		return
	}
	claim, exists := s.read.znodes.get(znodeKey(path))
	if !exists || claim.Stat.Czxid != s.meta.ZXID {
		return // it was deleted or written, not created
	}
	g, mark, claimer := *old, old.resetMarks[i], claim.Stat.Session()
	g.Version = uint64(s.index)
	mayHaveOldOffset := claimer != mark.owner && s.registeredBefore(p.Group, claimer, mark.zxid)
	if mayHaveOldOffset {
		g.resetMarks = slices.Clone(old.resetMarks)
		g.resetMarks[i].owner = claimer
		s.askToRebalance(p.Group, g.resetMarks[i:i+1])
	} else {
		g.resetMarks = slices.Concat(old.resetMarks[:i], old.resetMarks[i+1:])
	}
	s.putGroupRow(&g)
}

// registeredBefore reports whether a session has been a member of the group since before a change.
func (s *groupsOwner) registeredBefore(group string, session id.SessionID, change id.ZXID) (found bool) {
	s.read.liveRegistrations(group, func(_ string, z *Znode) bool {
		found = z.Stat.Session() == session && z.Stat.Czxid < change
		return !found
	})
	return found
}

// ignoreWriteAfterReset returns the result of a consumer's write that would undo a live reset, or nil if the write
// to p applies. The result is a success, because an error would fail the rebalance that the consumer commits in.
func (s *groupsOwner) ignoreWriteAfterReset(session int64, p Path) *statepb.Result {
	if p.Kind != PathOffset {
		return nil
	}
	g, _ := s.groups.get(p.Group)
	i, marked := g.findResetMark(p.Topic, p.Partition)
	if !marked || !s.registeredBefore(p.Group, id.SessionID(session), g.resetMarks[i].zxid) {
		return nil
	}
	path := offsetZnodePath(p.Group, p.Topic, p.Partition)
	res := markDropped(&statepb.Result{Zxid: int64(s.meta.ZXID), Path: path, Text: path + " was reset: not applied"}, s.meta.Level)
	if z, stored := s.read.znodes.get(znodeKey(path)); stored {
		res.Stat = z.stat()
		return res
	}
	if o, committed := s.read.znodeOffset(p); committed {
		res.Stat = offsetStat(o)
		return res
	}
	return nil // the znode was deleted since
}

// undoesReset reports whether a client's commit without a member ID has a position from before a live reset.
func (s *groupsOwner) undoesReset(g *Group, it *statepb.OffsetItem, kind commitKind, by string) (undoes bool) {
	// Two kinds of commit do not name their member, and so escape the eviction: a transactional one before KIP-447,
	// and the last one of an evicted aiokafka consumer.
	if g.State != GroupStable && g.evictedRecently(s.meta.ClockMs) {
		_, wasEvicted := slices.BinarySearch(g.eviction.committers, by)
		isStillEmpty := g.State == GroupEmpty && g.EmptySinceMs <= g.eviction.atMs
		isLastCommit := wasEvicted && isStillEmpty
		mayBeLate := kind == transactionalCommit || isLastCommit
		o, committed := s.read.offset(g.Name, it.Topic, it.Partition)
		if mayBeLate && committed && o.Mzxid == g.eviction.zxid {
			return true
		}
	}
	if kind == transactionalCommit {
		return false
	}
	i, marked := g.findResetMark(it.Topic, it.Partition)
	if !marked || !g.resetMarks[i].kafkaSide {
		return false
	}
	s.read.liveRegistrations(g.Name, func(_ string, z *Znode) bool {
		undoes = z.Stat.Czxid < g.resetMarks[i].zxid
		return !undoes
	})
	return undoes
}

func (g *Group) evictedRecently(clockMs int64) bool {
	return g.eviction != nil && clockMs-g.eviction.atMs < evictionMs
}
