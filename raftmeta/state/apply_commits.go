package state

import (
	"strings"

	// Which commits of offsets are taken. Who may commit depends on who has the partition: docs/design/offsets.md.

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// offsetsLevel is the one from which on a refused item leaves the others of its commit alone, and a topic's directory goes with its last
// offset. Older builds lose the items before a refused one, or store them as another topic's. Every node must do as they do while one of
// them may be there.
const offsetsLevel = 2

// commitOffsets stores what a member or anybody else commits, if it may. An item of a topic that is gone, or is another one now, is
// refused in its part; the others are stored.
func (s *State) commitOffsets(c *statepb.CommitOffsets) *statepb.Result {
	res := s.validateCommit(c, false)
	if res.Code != statepb.Code_OK {
		return res
	}
	zx := s.zxid()
	res.Zxid = int64(zx)
	var run []*Offset
	for i, it := range c.Items {
		if res.Parts == nil || res.Parts[i].Code == statepb.Code_OK {
			row := s.offsetRow(c, it) // each by itself: one that stays would keep all others of its commit in memory
			run = append(run, &row)
		} else if s.meta.Level < offsetsLevel {
			continue
		}
		if next := i + 1; next < len(c.Items) && c.Items[next].Topic == it.Topic && c.Items[next].Partition/offsetChunk == it.Partition/offsetChunk {
			continue
		}
		if len(run) > 0 {
			s.putOffsets(c.Group, it.Topic, run, zx)
			run = run[:0]
		}
	}
	return res
}

func (s *State) offsetRow(c *statepb.CommitOffsets, it *statepb.OffsetItem) Offset {
	origin := FromKafka
	if c.From == statepb.OffsetOrigin_ORIGIN_ZNODE {
		origin = FromZnode
	}
	return Offset{
		Partition: it.Partition, Offset: id.Offset(it.Offset), LeaderEpoch: id.LeaderEpoch(it.LeaderEpoch), Metadata: it.Metadata,
		RetentionMs: it.RetentionMs, Origin: origin, By: c.By, Since: uint64(s.index),
	}
}

// judgeCommit refuses a commit as a whole, or says in parts which items it refuses; without parts all are taken.
func (s *State) validateCommit(c *statepb.CommitOffsets, transactional bool) *statepb.Result {
	g, known := s.groups.get(c.Group)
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
	if mixed {
		res.Parts = mergeRejections(res.Parts, s.checkMixedItems(g, c))
	}
	res.Parts = mergeRejections(res.Parts, s.checkLateItems(c))
	res.Parts = mergeRejections(res.Parts, s.writtenSince(c))
	return res
}

// checkCommit is Kafka's ClassicGroup.validateOffsetCommit: nil lets the commit in. A commit without member and generation
// comes from a consumer that assigns partitions itself, or a tool: it is refused while classic members live. OffsetCommit v0
// (origin znode) is not refused, since that kills kafka-node, but not applied either (docs/design/offsets.md "Who may commit"); a tool's write of
// the znode itself does not come this way. In a transaction a producer before KIP-447 names no member: its epoch fences it.
func (s *State) checkCommit(g *Group, mixed, transactional bool, c *statepb.CommitOffsets) *statepb.Result {
	simple := c.Generation < 0 && c.Member == "" && c.Instance == ""
	if transactional && simple && !mixed {
		return nil
	}
	if mixed && simple {
		return nil // judged item by item: mixedParts
	}
	if c.From == statepb.OffsetOrigin_ORIGIN_ZNODE {
		if g != nil && len(g.Members) > 0 {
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

// checkConsumerCommit is Kafka's ConsumerGroup.validateOffsetCommit. A member may be behind its epoch as long as it had the
// partition in the epoch that it names: what it says of a partition that nobody else was given is still true.
func (s *State) checkConsumerCommit(g *Group, c *statepb.CommitOffsets) *statepb.Result {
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
		if t, known := s.topics.get(it.Topic); known {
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

// checkStreamsCommit is Kafka's StreamsGroup.validateOffsetCommit: as in a consumer group, a member may be behind its epoch with what it worked on then.
func (s *State) checkStreamsCommit(g *Group, c *statepb.CommitOffsets) *statepb.Result {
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

// isMixed reports whether a group has members of both kinds, those whose session expired while they owned something included.
func (s *State) isMixed(g *Group) bool {
	if !g.Consumer || len(g.Members) == 0 {
		return false
	}
	if row, ok := s.legacies.get(g.Name); ok && len(row.Reserved) > 0 {
		return true
	}
	ids, ok := s.znodes.get(znodeKey(GroupDir(g.Name) + "/ids"))
	return ok && ids.Stat.Children > 0
}

// mixedParts judges a commit to a mixed group item by item, by the kind of the partition's owner; nil: all
// are taken.
//
// A consumer by ZooKeeper names no member. What it commits of a partition that a member by Kafka's protocol has is refused, or, by
// the znodes' face (v0), silently not applied once others have committed, since a refusal kills kafka-node. A member by Kafka's protocol was checked as such;
// what a znode consumer owns is not its own to commit.
func (s *State) checkMixedItems(g *Group, c *statepb.CommitOffsets) []*statepb.Result {
	who := s.holders()
	var parts []*statepb.Result
	refuse := func(i int, r *statepb.Result) { parts = refusePart(parts, len(c.Items), i, r) }
	for i, it := range c.Items {
		m, _ := who.member(c.Group, it.Topic, it.Partition)
		switch {
		case c.From == statepb.OffsetOrigin_ORIGIN_ZNODE && m != nil:
			if o, ok := s.offset(c.Group, it.Topic, it.Partition); !ok || o.By == c.By {
				continue // nobody else has committed since it lost the partition
			}
			refuse(i, s.refuse(statepb.Code_OFFSET_STALE, "%s-%d belongs to member %s", it.Topic, it.Partition, Clip(m.ID)))
		case c.Member == "" && m != nil:
			refuse(i, s.refuse(statepb.Code_UNKNOWN_MEMBER, "%s-%d belongs to member %s: only that one may commit it", it.Topic, it.Partition, Clip(m.ID)))
		case c.Member != "" && m == nil:
			if owner := s.zooKeeperOwner(c.Group, it.Topic, it.Partition); owner != "" {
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

// lateParts judges a commit that names no member (old consumers never do) item by item. Who commits is known by client id and address
// . It is late when the owner has shown who it is, by a commit from its session's address since it took the partition,
// and this is somebody else, at another address. Behind a NAT, or with two addresses, nobody can tell, and all are taken. nil: all are taken.
func (s *State) checkLateItems(c *statepb.CommitOffsets) []*statepb.Result {
	if c.Member != "" || c.Instance != "" || c.Generation >= 0 {
		return nil
	}
	owners, ok := s.znodes.get(znodeKey(GroupDir(c.Group) + "/owners"))
	if !ok || owners.Stat.Children == 0 || !s.gateOn(c.Group, GateCommit) {
		return nil
	}
	host, who := hostOf(c.By), s.holders()
	var parts []*statepb.Result
	for i, it := range c.Items {
		z := who.owner(c.Group, it.Topic, it.Partition)
		if z == nil {
			continue
		}
		ses, ok := s.sessions.get(keyU64(uint64(z.Stat.EphemeralOwner)))
		o, has := s.offset(c.Group, it.Topic, it.Partition)
		if !ok || ses.Host == "" || ses.Host == host || !has || o.By == c.By || o.Mzxid <= z.Stat.Czxid {
			continue
		}
		if hostOf(o.By) != ses.Host && o.By != s.committer(z.Stat.EphemeralOwner, c.Group) || !s.protectsOffset(c.Group, z) {
			continue
		}
		parts = refusePart(parts, len(c.Items), i, s.refuse(statepb.Code_OFFSET_STALE, "%s-%d belongs to %s, who has committed since", it.Topic, it.Partition, Clip(z.Data)))
	}
	return parts
}

// lateWrite reports whether a member's write of an offset znode comes after others have committed the partition that it lost. A
// session that is no member is a tool or an operator and always wins.
func (s *State) lateWrite(session int64, member string, p Path) (*Offset, bool) {
	if member == "" || !s.gateOn(p.Group, GateCommit) {
		return nil, false
	}
	who := s.holders()
	o, ok := s.offset(p.Group, p.Topic, p.Partition)
	if m, _ := who.member(p.Group, p.Topic, p.Partition); m != nil {
		return o, ok && o.By != member
	}
	z := who.owner(p.Group, p.Topic, p.Partition)
	return o, ok && z != nil && z.Stat.EphemeralOwner != session && o.By != member && o.Mzxid > z.Stat.Czxid && s.protectsOffset(p.Group, z)
}

// hostOf is the address in who committed by Kafka's protocol: client id@address.
func hostOf(by string) string { return by[strings.LastIndexByte(by, '@')+1:] }

// unknownTopics gives each item a part if one of them is of a topic that is gone or was made again; nil: all are as the committer
// saw them.
func (s *State) unknownTopics(items []*statepb.OffsetItem) (parts []*statepb.Result) {
	for i, it := range items {
		if len(it.TopicId) == 0 {
			continue
		}
		if t, ok := s.topics.get(it.Topic); ok && string(it.TopicId) == string(t.ID[:]) {
			continue
		}
		parts = refusePart(parts, len(items), i, s.refuse(statepb.Code_UNKNOWN_TOPIC, "topic %s was deleted", it.Topic))
	}
	return parts
}

// writtenSince judges a repeated commit: an offset that was written after its committer asked first is as the repeat wants it, or newer.
func (s *State) writtenSince(c *statepb.CommitOffsets) (parts []*statepb.Result) {
	if c.NotSince == 0 {
		return nil
	}
	for i, it := range c.Items {
		o, ok := s.offset(c.Group, it.Topic, it.Partition)
		if !ok || int64(o.Mzxid) <= c.NotSince {
			continue
		}
		parts = refusePart(parts, len(c.Items), i, s.refuse(statepb.Code_OFFSET_STALE, "%s-%d was committed since", it.Topic, it.Partition))
	}
	return parts
}

// refusePart refuses one of the n parts of a commit, which are nil as long as all are taken.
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

// worse joins two judgements of the same items.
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
