package state

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// putGroup replaces a group's Kafka-protocol state, compare-and-set on the group's version. The coordinator
// decides members and assignments, on a View that may be outdated. GroupVersion is the Group.Version that it
// saw, or 0 if it saw no row.
func (s *groupsOwner) putGroup(c *statepb.PutGroup) *statepb.Result {
	if why := ValidGroupID(c.Group); why != "" {
		return s.refuse(statepb.Code_INVALID, "%s", why)
	}
	old, ok := s.groups.get(c.Group)
	switch {
	case ok != (c.GroupVersion != 0), ok && old.Version != c.GroupVersion:
		return s.refuse(statepb.Code_STALE, "group %s has changed", c.Group)
	case ok && c.Generation < old.Generation, c.Generation <= 0:
		return s.refuse(statepb.Code_INVALID, "generation %d of group %s would go back", c.Generation, c.Group)
	}
	if r := s.checkNewAssignments(old, c); r != nil {
		return r
	}
	all := members(old, c)
	if (len(all) == 0) != (c.State == statepb.GroupState_GROUP_EMPTY) {
		return s.refuse(statepb.Code_INVALID, "group %s with %d members cannot be %s", c.Group, len(all), c.State)
	}
	if c.Consumer && slices.ContainsFunc(all, func(m *Member) bool { return m.Consumer == nil }) {
		return s.refuse(statepb.Code_INVALID, "a member of the consumer group %s has no epoch", c.Group)
	}
	if c.Streams != nil && slices.ContainsFunc(all, func(m *Member) bool { return m.Streams == nil }) {
		return s.refuse(statepb.Code_INVALID, "a member of the streams group %s has no epoch", c.Group)
	}
	if c.Share && slices.ContainsFunc(all, func(m *Member) bool { return m.Share == nil }) {
		return s.refuse(statepb.Code_INVALID, "a member of the share group %s has no topics", c.Group)
	}
	g := &Group{
		Name:         c.Group,
		Version:      uint64(s.index),
		Generation:   c.Generation,
		State:        GroupState(c.State),
		ProtocolType: c.ProtocolType,
		Protocol:     c.Protocol,
		Leader:       c.Leader,
		Members:      all,
		Consumer:     c.Consumer,
		Subscribed:   c.Subscribed,
		Streams:      streamsRow(old, c),
		Share:        c.Share,
	}
	if ok {
		g.Rebalances, g.EmptySinceMs = old.Rebalances, old.EmptySinceMs
		g.departures = old.departures
		g.resetMarks, g.eviction = old.resetMarks, old.eviction
	}
	if r := c.Rebalance; r != nil {
		if i := lastRecord(g.Rebalances, r.Generation); g.Coordinated() && i >= 0 { // the new record supersedes it
			g.Rebalances = slices.Delete(slices.Clone(g.Rebalances), i, i+1)
		}
		g.Rebalances = withRecord(g.Rebalances, &Rebalance{
			WallMs:     s.wallMs,
			Generation: r.Generation,
			Cause:      r.Cause,
			Text:       r.Text,
			Before:     r.Before,
			After:      r.After,
			Joined:     r.Joined,
			Left:       r.Left,
			WaitedMs:   r.WaitedMs,
			WaitedFor:  r.WaitedFor,
			routine:    r.Routine && s.meta.Level >= GroupFieldsLevel,
		})
	}
	s.putGroupRow(g)
	s.changed(Change{Kind: GroupChanged, Group: c.Group})
	return &statepb.Result{Zxid: int64(s.meta.ZXID)}
}

// members returns the member list after a full or delta PutGroup. Updated members keep their
// position.
func members(old *Group, c *statepb.PutGroup) []*Member {
	var out []*Member
	if c.Delta && old != nil {
		out = slices.Clone(old.Members)
	}
	if len(c.Gone) > 0 {
		out = slices.DeleteFunc(out, func(m *Member) bool { return slices.Contains(c.Gone, m.ID) })
	}
	place := map[string]int{}
	for i, m := range out {
		place[m.ID] = i
	}
	for _, m := range c.Members {
		if i, ok := place[m.Id]; ok {
			out[i] = memberRow(out[i], m)
		} else {
			place[m.Id] = len(out)
			out = append(out, memberRow(nil, m))
		}
	}
	return out
}

// memberRow converts a command's member to a row. old is the row that it replaces, or nil.
func memberRow(old *Member, m *statepb.GroupMember) *Member {
	row := &Member{
		ID:          m.Id,
		Instance:    m.Instance,
		Client:      m.Client,
		Host:        m.Host,
		SessionMs:   m.SessionMs,
		RebalanceMs: m.RebalanceMs,
		Assignment:  m.Assignment,
		Consumer:    consumerRow(m.Consumer),
		Streams:     streamsMemberRow(m.Streams),
		Share:       shareMemberRow(m.Share),
		Principal:   m.Principal,
	}
	for _, p := range m.Protocols {
		row.Protocols = append(row.Protocols, GroupProtocol{Name: p.Name, Metadata: p.Metadata})
	}
	if m.Consumer.GetSameTopics() && old != nil && old.Consumer != nil {
		row.Consumer.Topics = old.Consumer.Topics
	}
	if m.Share.GetSameTopics() && old != nil && old.Share != nil {
		row.Share.Topics = old.Share.Topics
	}
	row.bytes = row.size()
	return row
}

// lastRecord returns the index of the latest Kafka-protocol rebalance record if it is for
// generation, and otherwise -1.
func lastRecord(records []*Rebalance, generation int32) int {
	for i, record := range slices.Backward(records) {
		if record.Kind != KindZooKeeper && record.Cause != "refused" {
			if record.Generation == generation {
				return i
			}
			return -1
		}
	}
	return -1
}

// bumpGroupVersion advances a group's version, creating its row if needed.
func (s *groupsOwner) bumpGroupVersion(name string) {
	g := Group{Name: name}
	if old, ok := s.groups.get(name); ok {
		g = *old
	}
	g.Version = uint64(s.index)
	s.putGroupRow(&g)
}

// putGroupRow stores a group and maintains EmptySinceMs. Every membership change must use it.
func (s *groupsOwner) putGroupRow(g *Group) {
	switch {
	case len(g.Members) > 0 || s.hasConsumers(g.Name):
		g.EmptySinceMs = 0
	case g.EmptySinceMs == 0:
		g.EmptySinceMs = max(1, s.meta.ClockMs)
	}
	s.groups.put(g.Name, g)
}

// hasClassicMembers reports whether p is a directory or offset of a group with Kafka-protocol
// members. Old tools cannot see those members, and would delete the group from under them.
func (s *groupsOwner) hasClassicMembers(p Path) bool {
	if p.Kind != PathGroupDir && p.Kind != PathOffset {
		return false
	}
	g, ok := s.groups.get(p.Group)
	return ok && len(g.Members) > 0
}

// deleteGroup removes a group without live members of any kind, with all that is below its directory.
// With KeepZookeeper, a directory that still has offset znodes stays.
func (s *groupsOwner) deleteGroup(c *statepb.DeleteGroup) *statepb.Result {
	g, ok := s.groups.get(c.Group)
	dir := GroupDir(c.Group)
	_, hasDir := s.read.znodes.get(znodeKey(dir))
	shares, _ := s.read.shares.collect(keyName(c.Group))
	switch {
	case !ok || ValidGroupID(c.Group) != "":
		return s.refuse(statepb.Code_UNKNOWN_GROUP, "there is no group %s", c.Group)
	case c.KeepZookeeper && s.separate(c.Group):
		return s.deleteKafkaSide(g)
	case len(g.Members) > 0, s.read.isRegistered(c.Group, s.meta.Level):
		return s.refuse(statepb.Code_NOT_EMPTY, "group %s has members", c.Group)
	case c.OnlyUnused && (hasDir || len(shares) > 0 || s.read.hasOffsets(c.Group)):
		return s.refuse(statepb.Code_NOT_EMPTY, "group %s has offsets or znodes", c.Group)
	case c.IdleMs > 0 && !s.current().GroupIdle(c.Group, c.IdleMs):
		return s.refuse(statepb.Code_STALE, "group %s is in use", c.Group)
	}
	s.groups.del(c.Group)
	s.offsetsOwner.dropGroupShares(c.Group)
	if !c.OnlyUnused { // automatic cleanup must keep a pending first offset
		s.transactionsOwner.forgetStaged(c.Group, "", -1)
	}
	s.changed(Change{Kind: GroupChanged, Group: c.Group})
	if !hasDir && !s.read.hasOffsets(c.Group) {
		return &statepb.Result{Zxid: int64(s.meta.ZXID)}
	}
	zx := s.zxid()
	if c.KeepZookeeper && s.meta.Level >= OffsetStoresLevel {
		if znodesRemain := s.offsetsOwner.deleteKafkaOffsets(c.Group, zx); znodesRemain {
			s.bumpGroupVersion(c.Group) // every group directory has a row
			return &statepb.Result{Zxid: int64(zx)}
		}
	}
	s.offsetsOwner.dropGroupOffsets(c.Group, zx)
	s.znodesOwner.removeTree(dir, zx)
	return &statepb.Result{Zxid: int64(zx)}
}

// recordRebalance appends to a group's rebalance history.
func (s *groupsOwner) recordRebalance(group string, r *Rebalance) {
	old, ok := s.groups.get(group)
	if !ok {
		return
	}
	g := *old
	g.Version = uint64(s.index)
	g.Rebalances = withRecord(g.Rebalances, r)
	s.putGroupRow(&g)
	s.changed(Change{Kind: GroupChanged, Group: group})
}

// withRecord returns a copy of history that ends with r, and has at most MaxRebalances records.
func withRecord(history []*Rebalance, r *Rebalance) []*Rebalance {
	kept := history[max(0, len(history)+1-MaxRebalances):]
	return append(slices.Clone(kept), r)
}

// explainRefusal records a rejected join in the group's history.
func (s *groupsOwner) explainRefusal(c *statepb.ExplainRefusal) *statepb.Result {
	old, ok := s.groups.get(c.Group)
	if !ok {
		return s.refuse(statepb.Code_UNKNOWN_GROUP, "there is no group %s", c.Group)
	}
	g := *old // its version stays: no member and no owner has changed
	r := c.GetRebalance()
	n := int32(len(g.Members))
	g.Rebalances = withRecord(g.Rebalances, &Rebalance{WallMs: s.wallMs,
		Generation: r.GetGeneration(), Cause: r.GetCause(), Text: r.GetText(), Before: n, After: n, Kind: r.GetKind()})
	s.putGroupRow(&g)
	s.changed(Change{Kind: GroupChanged, Group: c.Group})
	return &statepb.Result{Zxid: int64(s.meta.ZXID)}
}

// appendBounded appends an ID to a history record's list, limiting its length and the list's.
// Clients choose the IDs, and each group keeps MaxRebalances records.
func appendBounded(ids []string, id string) []string {
	const most, longest = 50, 200
	switch {
	case len(ids) > most:
		return ids
	case len(ids) == most:
		return append(ids, "...")
	case len(id) > longest:
		id = id[:longest] + "..."
	}
	return append(ids, id)
}

// MaxText is the longest string in bytes that all Kafka protocol versions can encode. Older ones
// use an int16 length.
const MaxText = 1<<15 - 1

// ValidGroupID reports why a group cannot be stored under the name g, or "". Kafka takes any text: see GroupName.
func ValidGroupID(g string) string {
	switch {
	case g == "":
		return "group id is empty"
	case len(g) > MaxText:
		return fmt.Sprintf("group id has %d bytes, at most %d are allowed", len(g), MaxText)
	case strings.IndexByte(g, 0) >= 0 || !utf8.ValidString(g):
		return "group id is no text"
	}
	return ""
}

// noteGroup keeps a Group row consistent with its znodes. The row exists while the group has a
// directory or Kafka-protocol state, and its version changes with members and owners.
func (s *groupsOwner) noteGroup(path string) {
	p := ParsePath(path)
	switch p.Kind {
	case PathMember, PathOwner:
		if !s.separate(p.Group) {
			s.bumpGroupVersion(p.Group)
		}
		if p.Kind == PathOwner {
			s.noteClaimAfterReset(path, p)
		}
	case PathGroupDir:
		if path != GroupDir(p.Group) {
			return
		}
		_, there := s.read.znodes.get(znodeKey(GroupDir(p.Group)))
		if !there {
			s.dropZooKeeperGroup(p.Group)
		}
		s.keepRowWhileUsed(p.Group, there)
	}
}

// keepRowWhileUsed gives a group a row while it has a directory or an offset. The coordinator deletes
// the row of a group that has had Kafka-protocol members.
func (s *groupsOwner) keepRowWhileUsed(group string, hasDir bool) {
	g, had := s.groups.get(group)
	if used := hasDir || s.read.hasOffsets(group); used && !had {
		s.bumpGroupVersion(group)
	} else if !used && had && !g.ByKafka() {
		s.groups.del(group)
	}
}

// noteOffsetsWithoutZnodes follows a change of offsets that may be all that is left of a group.
func (s *groupsOwner) noteOffsetsWithoutZnodes(group string) {
	if _, hasDir := s.read.znodes.get(znodeKey(GroupDir(group))); !hasDir {
		s.keepRowWhileUsed(group, false)
		s.changed(Change{Kind: GroupChanged, Group: group})
	}
}
