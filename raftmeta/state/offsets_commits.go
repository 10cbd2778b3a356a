package state

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/feature"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Who may commit an offset depends on who holds the partition: see docs/design/offsets.md.

// offsetsLevel is the feature level from which a rejected item does not affect the rest of its
// commit, and a topic's offset directory is deleted with its last offset. Older builds lose the
// items before a rejected one, or store them under another topic. Below this level every node must
// reproduce that, or states would diverge.
const offsetsLevel = 2

// commitOffsets validates and stores a commit. Items can fail individually, for example if their
// topic was deleted or recreated.
func (s *offsetsOwner) commitOffsets(c *statepb.CommitOffsets) *statepb.Result {
	res := s.validateCommit(c, false)
	if res.Code != statepb.Code_OK {
		return res
	}
	zx := s.zxid()
	res.Zxid = int64(zx)
	outside := c.From == statepb.OffsetOrigin_ORIGIN_ZNODE && s.groupsOwner.isOutsideCommit(c)
	var run []*Offset
	for i, it := range c.Items {
		if res.Parts == nil || res.Parts[i].Code == statepb.Code_OK {
			row := s.offsetRow(c, it) // allocated separately, so that one row does not pin the whole commit
			if c.Member == "" && c.By != "" && s.read.isRecreated(c.Group, it.Topic, it.Partition, s.holders()) {
				row.Offset = 0 // the partition has no offset yet, and this one is from the deleted topic
			}
			if outside {
				row.outside = s.outsideCommit(c.Group, it, row.Offset)
			}
			run = append(run, &row)
		} else if s.meta.Level < offsetsLevel {
			continue
		}
		// putOffsets takes one chunk at a time, so a run ends with its topic or chunk.
		next := i + 1
		sameTopic := next < len(c.Items) && c.Items[next].Topic == it.Topic
		if sameTopic && c.Items[next].Partition/offsetChunk == it.Partition/offsetChunk {
			continue
		}
		if len(run) > 0 {
			s.putOffsets(c.Group, it.Topic, run, zx)
			run = run[:0]
		}
	}
	return res
}

func (s *offsetsOwner) offsetRow(c *statepb.CommitOffsets, it *statepb.OffsetItem) Offset {
	origin := FromKafka
	if c.From == statepb.OffsetOrigin_ORIGIN_ZNODE {
		origin = FromZnode
	}
	return Offset{
		Partition: it.Partition, Offset: id.Offset(it.Offset), LeaderEpoch: id.LeaderEpoch(it.LeaderEpoch), Metadata: it.Metadata,
		RetentionMs: it.RetentionMs, Origin: origin, By: c.By, Since: uint64(s.index),
	}
}

// validateCommit rejects a whole commit through Code, or single items through Parts. Nil Parts
// accepts all items.
func (s *offsetsOwner) validateCommit(c *statepb.CommitOffsets, transactional bool) *statepb.Result {
	g, known := s.read.groups.get(c.Group)
	if !known {
		if why := ValidGroupID(c.Group); why != "" {
			return s.refuse(statepb.Code_INVALID, "%s", why)
		}
	}
	for i, it := range c.Items {
		if i > 0 && it.Topic == c.Items[i-1].Topic && it.Partition >= 0 {
			continue
		}
		if why := ValidTopicName(it.Topic); why != "" || it.Partition < 0 {
			return s.refuse(statepb.Code_INVALID, "offset of %q-%d: %s", it.Topic, it.Partition, why)
		}
	}
	mixed := known && s.isMixed(g)
	if r := s.checkCommit(g, mixed, transactional, c); r != nil {
		return r
	}
	res := &statepb.Result{Parts: s.unknownTopics(c.Items)}
	if mixed || s.writesZnodesOfMembers(g, c) {
		res.Parts = mergeRejections(res.Parts, s.checkMixedItems(g, c))
	}
	res.Parts = mergeRejections(res.Parts, s.checkLateItems(c))
	res.Parts = mergeRejections(res.Parts, s.writtenSince(c))
	return res
}

// writesZnodesOfMembers reports whether c is an OffsetCommit v0 to offsets that Kafka-protocol members share.
func (s *offsetsOwner) writesZnodesOfMembers(g *Group, c *statepb.CommitOffsets) bool {
	hasMembers := g != nil && len(g.Members) > 0
	return c.From == statepb.OffsetOrigin_ORIGIN_ZNODE && hasMembers && s.meta.Level >= liveConsumersLevel && !s.separate(c.Group)
}

// checkCommit is Kafka's ClassicGroup.validateOffsetCommit, and returns nil to accept.
//
// A commit without member and generation comes from a tool or a consumer with manual assignment,
// and is rejected while the group has classic members. OffsetCommit v0 (ORIGIN_ZNODE) is a znode write
// instead (docs/design/offsets.md "Who may commit"), which was dropped below liveConsumersLevel.
// Direct znode writes do not pass through here. Transactional producers before KIP-447 name no
// member and are fenced by their epoch.
func (s *offsetsOwner) checkCommit(g *Group, mixed, transactional bool, c *statepb.CommitOffsets) *statepb.Result {
	simple := c.Generation < 0 && c.Member == "" && c.Instance == ""
	if transactional && simple && !mixed {
		return nil
	}
	if s.groupsOwner.isUnrelatedCommit(g, c) {
		return nil
	}
	if mixed && simple {
		return nil // see checkMixedItems
	}
	if c.From == statepb.OffsetOrigin_ORIGIN_ZNODE {
		if g != nil && len(g.Members) > 0 && s.meta.Level < liveConsumersLevel {
			return s.refuse(statepb.Code_OFFSET_STALE, "group %s has members that are no znodes", c.Group)
		}
		return nil
	}
	if g != nil && g.Consumer {
		return s.checkConsumerCommit(g, c)
	}
	if g != nil && g.Share {
		return s.refuse(statepb.Code_UNKNOWN_GROUP, "group %s is a share group, which commits no offsets", c.Group)
	}
	if g != nil && g.Streams != nil {
		return s.checkStreamsCommit(g, c)
	}
	switch {
	case g == nil && c.Generation >= 0:
		return s.refuse(statepb.Code_ILLEGAL_GENERATION, "there is no group %s", c.Group)
	case g == nil, g.State == GroupEmpty && c.Generation < 0:
		return nil
	case simple:
		return s.refuse(statepb.Code_UNKNOWN_MEMBER, "group %s has members: only they may commit", c.Group)
	}
	if in := g.Instance(c.Instance); c.Instance != "" && in == nil {
		return s.refuse(statepb.Code_UNKNOWN_MEMBER, "group %s has no instance %s", c.Group, c.Instance)
	} else if in != nil && in.ID != c.Member {
		return s.refuse(statepb.Code_FENCED_INSTANCE, "instance %s of group %s is member %s now", c.Instance, c.Group, in.ID)
	}
	switch {
	case g.Member(c.Member) == nil:
		return s.refuse(statepb.Code_UNKNOWN_MEMBER, "group %s has no member %s", c.Group, c.Member)
	case c.Generation != g.Generation:
		return s.refuse(statepb.Code_ILLEGAL_GENERATION, "group %s is at generation %d, not %d", c.Group, g.Generation, c.Generation)
	case g.State == GroupCompleting && !transactional:
		return s.refuse(statepb.Code_REBALANCE_IN_PROGRESS, "generation %d of group %s has no assignment yet", g.Generation, c.Group)
	}
	return nil
}

// checkConsumerCommit is Kafka's ConsumerGroup.validateOffsetCommit. A stale member epoch is
// accepted for partitions that the member has held continuously since that epoch.
func (s *offsetsOwner) checkConsumerCommit(g *Group, c *statepb.CommitOffsets) *statepb.Result {
	if c.Generation < 0 && len(g.Members) == 0 {
		return nil
	}
	m := g.Member(c.Member)
	if m == nil {
		return s.refuse(statepb.Code_UNKNOWN_MEMBER, "group %s has no member %q", c.Group, c.Member)
	}
	if c.NoEpochs && !m.Classic() { // never set in a transaction
		return s.refuse(statepb.Code_OLD_REQUEST, "member %s of group %s must commit by OffsetCommit v9 or later", c.Member, c.Group)
	}
	code := statepb.Code_STALE_EPOCH
	if m.Classic() {
		code = statepb.Code_ILLEGAL_GENERATION
	}
	switch {
	case c.Generation == m.Consumer.Epoch:
		return nil
	case c.Generation > m.Consumer.Epoch:
		return s.refuse(code, "member %s of group %s is in epoch %d, not %d", c.Member, c.Group, m.Consumer.Epoch, c.Generation)
	}
	for _, it := range c.Items {
		epoch, ok := int32(0), false
		if t, known := s.read.topics.get(it.Topic); known {
			p := TopicIDPartition{t.ID, it.Partition}
			if epoch, ok = m.Consumer.Assigned.Given(p); !ok {
				epoch, ok = m.Consumer.Revoking.Given(p)
			}
		}
		if !ok || c.Generation < epoch {
			return s.refuse(code, "member %s of group %s was not given %s-%d by epoch %d", c.Member, c.Group, it.Topic, it.Partition, c.Generation)
		}
	}
	return nil
}

// checkStreamsCommit is Kafka's StreamsGroup.validateOffsetCommit. A stale member epoch is accepted
// for tasks that the member has held since that epoch.
func (s *offsetsOwner) checkStreamsCommit(g *Group, c *statepb.CommitOffsets) *statepb.Result {
	if c.Generation < 0 && len(g.Members) == 0 {
		return nil
	}
	m := g.Member(c.Member)
	switch {
	case m == nil:
		return s.refuse(statepb.Code_UNKNOWN_MEMBER, "group %s has no member %q", c.Group, c.Member)
	case c.NoEpochs: // never set in a transaction
		return s.refuse(statepb.Code_OLD_REQUEST, "member %s of group %s must commit by OffsetCommit v9 or later", c.Member, c.Group)
	case c.Generation == m.Streams.Epoch:
		return nil
	case c.Generation > m.Streams.Epoch:
		return s.refuse(statepb.Code_STALE_EPOCH, "member %s of group %s is in epoch %d, not %d", c.Member, c.Group, m.Streams.Epoch, c.Generation)
	}
	for _, it := range c.Items {
		if since, ok := m.Streams.taskEpoch(g.Streams.Topology, it.Topic, it.Partition); !ok || c.Generation < since {
			return s.refuse(statepb.Code_STALE_EPOCH, "member %s of group %s was not given %s-%d by epoch %d", c.Member, c.Group, it.Topic, it.Partition, c.Generation)
		}
	}
	return nil
}

// isMixed reports whether a consumer group has both Kafka-protocol members and ZooKeeper-based
// members or reservations.
func (s *offsetsOwner) isMixed(g *Group) bool {
	if !g.Consumer || len(g.Members) == 0 {
		return false
	}
	if row, ok := s.read.legacies.get(g.Name); ok && len(row.Reserved) > 0 {
		return true
	}
	return s.hasConsumers(g.Name)
}

// checkMixedItems validates each item of a commit to a mixed group against the partition's owner.
// It returns nil if all are accepted.
//
// ZooKeeper-based consumers name no member. Their commit of a Kafka-protocol member's partition is
// rejected. With OffsetCommit v0 it is instead dropped silently, because an error crashes kafka-node,
// and only if it may be a former owner's and another client has committed since. Conversely, a
// Kafka-protocol member may not commit a partition that a ZooKeeper-based consumer owns.
func (s *offsetsOwner) checkMixedItems(g *Group, c *statepb.CommitOffsets) []*statepb.Result {
	if c.From == statepb.OffsetOrigin_ORIGIN_ZNODE && s.groupsOwner.isOutsideCommit(c) {
		return nil
	}
	who := s.holders()
	var parts []*statepb.Result
	refuse := func(i int, r *statepb.Result) { parts = refusePart(parts, len(c.Items), i, r) }
	for i, it := range c.Items {
		m, byLeader := who.member(c.Group, it.Topic, it.Partition)
		switch {
		case c.From == statepb.OffsetOrigin_ORIGIN_ZNODE && (m != nil || byLeader):
			if o, ok := s.read.offset(c.Group, it.Topic, it.Partition); !ok || o.By == c.By {
				continue // nobody else has committed since it lost the partition
			}
			holder := "the group's Kafka-protocol members"
			if m != nil {
				holder = "member " + Clip(m.ID)
			}
			refuse(i, s.refuse(statepb.Code_OFFSET_STALE, "%s-%d belongs to %s", it.Topic, it.Partition, holder))
		case c.Member == "" && m != nil:
			refuse(i, s.refuse(statepb.Code_UNKNOWN_MEMBER, "%s-%d belongs to member %s: only that one may commit it", it.Topic, it.Partition, Clip(m.ID)))
		case c.Member != "" && m == nil:
			if owner := s.groupsOwner.zooKeeperOwner(c.Group, it.Topic, it.Partition); owner != "" {
				code := statepb.Code_STALE_EPOCH
				if g.Member(c.Member).Classic() {
					code = statepb.Code_ILLEGAL_GENERATION
				}
				refuse(i, s.refuse(code, "%s-%d belongs to %s now", it.Topic, it.Partition, owner))
			}
		}
	}
	return parts
}

// checkLateItems rejects commits by a partition's former owner, or returns nil.
//
// ZooKeeper-based consumers name no member, so they are identified by client ID and address. An
// item is late if the current owner has committed from its session's address since its claim, and
// this commit comes from another client and address. Clients behind a NAT or with two addresses
// cannot be told apart, so their commits are accepted.
func (s *offsetsOwner) checkLateItems(c *statepb.CommitOffsets) []*statepb.Result {
	if c.Member != "" || c.Instance != "" || c.Generation >= 0 {
		return nil
	}
	owners, ok := s.read.znodes.get(znodeKey(GroupDir(c.Group) + "/owners"))
	if !ok || owners.Stat.Children == 0 || !s.read.gateOn(c.Group, GateCommit) || s.separate(c.Group) {
		return nil
	}
	host, who := hostOf(c.By), s.holders()
	var parts []*statepb.Result
	for i, it := range c.Items {
		z := who.owner(c.Group, it.Topic, it.Partition)
		if c.By != "" && s.awaitsFirstReader(c.Group, it.Topic, it.Partition, z) {
			parts = refusePart(parts, len(c.Items), i, s.refuse(statepb.Code_OFFSET_STALE, "%s-%d is new, and no member has claimed it", it.Topic, it.Partition))
			continue
		}
		if z == nil || s.read.isRecreated(c.Group, it.Topic, it.Partition, who) { // a deleted topic's owner protects nothing
			continue
		}
		ses, ok := s.read.sessions.get(keyU64(uint64(z.Stat.EphemeralOwner)))
		o, has := s.read.offset(c.Group, it.Topic, it.Partition)
		ownerElsewhere := ok && ses.Host != "" && ses.Host != host
		committedSinceClaim := has && o.By != c.By && o.Mzxid > z.Stat.Czxid
		if !ownerElsewhere || !committedSinceClaim {
			continue
		}
		committedByOwner := hostOf(o.By) == ses.Host || o.By == s.committer(z.Stat.EphemeralOwner, c.Group)
		if !committedByOwner || !s.groupsOwner.protectsOffset(c.Group, z) || s.groupsOwner.isOutsideCommit(c) {
			continue
		}
		parts = refusePart(parts, len(c.Items), i, s.refuse(statepb.Code_OFFSET_STALE, "%s-%d belongs to %s, who has committed since", it.Topic, it.Partition, Clip(z.Data)))
	}
	return parts
}

// awaitsFirstReader reports whether a consumer's commit must leave a partition's offset as it is, because it
// stems from a deleted topic of the same name. owner is the partition's owner znode, or nil.
func (s *offsetsOwner) awaitsFirstReader(group, topic string, partition int32, owner *Znode) bool {
	o, committed := s.read.offset(group, topic, partition)
	if s.meta.Level != feature.InferredRecreation {
		return committed && s.read.isRecreated(group, topic, partition, s.holders())
	}
	if byCoordinator := committed && o.Offset == 0 && o.By == "" && o.Origin == FromZnode; !byCoordinator {
		return false
	}
	if owner != nil {
		t, exists := s.read.topics.get(topic)
		return exists && owner.Dialect == DialectJVM && owner.Stat.Czxid < t.Stat.Czxid
	}
	g, published := s.read.legacies.get(group)
	if _, covered := g.Topic(topic); !published || !covered && !g.AllTopics {
		return false
	}
	hasJVMConsumer := g.HasViews() || slices.ContainsFunc(g.Members, func(m *Shown) bool { return !m.Placeholder && m.Node.Dialect == DialectJVM })
	member, byLeader := s.holders().member(group, topic, partition)
	return hasJVMConsumer && member == nil && !byLeader
}

// lateWrite reports whether a member writes the offset znode of a partition that it has lost and
// that another client has since committed. Writes of non-members, such as tools, always apply.
func (s *offsetsOwner) lateWrite(session int64, member string, p Path) (*Offset, bool) {
	if member == "" || !s.read.gateOn(p.Group, GateCommit) {
		return nil, false
	}
	who := s.holders()
	o, ok := s.read.offset(p.Group, p.Topic, p.Partition)
	if m, _ := who.member(p.Group, p.Topic, p.Partition); m != nil {
		return o, ok && o.By != member
	}
	z := who.owner(p.Group, p.Topic, p.Partition)
	if s.awaitsFirstReader(p.Group, p.Topic, p.Partition, z) {
		return o, true
	}
	if claimedByOther := z != nil && z.Stat.EphemeralOwner != session; !claimedByOther {
		return o, false
	}
	committedSinceClaim := ok && o.By != member && o.Mzxid > z.Stat.Czxid
	return o, committedSinceClaim && s.groupsOwner.protectsOffset(p.Group, z)
}

// mayHaveOwned reports whether a registered session's write can be a former owner's. An unknown library may
// register only for lag monitors. This parses the registration, so it is asked only about late writes.
func (s *offsetsOwner) mayHaveOwned(session int64, group string) bool {
	return s.meta.Level < liveConsumersLevel || s.groupsOwner.gatesApply(session, group)
}

// hostOf returns the address in an Offset.By of the form clientID@address.
func hostOf(by string) string { return by[strings.LastIndexByte(by, '@')+1:] }

// unknownTopics rejects the items whose topic was deleted or recreated, or returns nil.
func (s *offsetsOwner) unknownTopics(items []*statepb.OffsetItem) (parts []*statepb.Result) {
	for i, it := range items {
		if len(it.TopicId) == 0 {
			continue
		}
		if t, ok := s.read.topics.get(it.Topic); ok && string(it.TopicId) == string(t.ID[:]) {
			continue
		}
		parts = refusePart(parts, len(items), i, s.refuse(statepb.Code_UNKNOWN_TOPIC, "topic %s was deleted", it.Topic))
	}
	return parts
}

// writtenSince rejects the items of a retried commit that were written after the first attempt. The
// stored offset is then either the same or newer.
func (s *offsetsOwner) writtenSince(c *statepb.CommitOffsets) (parts []*statepb.Result) {
	if c.NotSince == 0 {
		return nil
	}
	for i, it := range c.Items {
		o, ok := s.read.replacedBy(c.From, c.Group, it, s.meta)
		if !ok || int64(o.Mzxid) <= c.NotSince {
			continue
		}
		parts = refusePart(parts, len(c.Items), i, s.refuse(statepb.Code_OFFSET_STALE, "%s-%d was committed since", it.Topic, it.Partition))
	}
	return parts
}

// refusePart rejects item i of n, allocating parts at the first rejection.
func refusePart(parts []*statepb.Result, n, i int, why *statepb.Result) []*statepb.Result {
	if parts == nil {
		parts = make([]*statepb.Result, n)
		for j := range parts {
			parts[j] = &statepb.Result{}
		}
	}
	parts[i] = why
	return parts
}

// mergeRejections merges two sets of per-item results, keeping each item's first rejection.
func mergeRejections(a, b []*statepb.Result) []*statepb.Result {
	if a == nil || b == nil {
		return append(a, b...)
	}
	for i := range a {
		if a[i].Code == statepb.Code_OK {
			a[i] = b[i]
		}
	}
	return a
}
