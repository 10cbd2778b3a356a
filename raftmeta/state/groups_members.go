package state

import (
	"slices"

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
	all := membersAfter(old, c)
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
		// PutGroup does not carry the records of departed ZooKeeper-based consumers and of live resets.
		g.departures = old.departures
		g.resetMarks, g.eviction = old.resetMarks, old.eviction
	}
	// The command may add a record to the rebalance history. Coordinated means that the coordinator assigns the
	// group.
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

// membersAfter returns the member list after a full or delta PutGroup. Updated members keep their
// position.
func membersAfter(old *Group, c *statepb.PutGroup) []*Member {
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
