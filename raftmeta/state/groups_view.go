package state

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// This file has the queries on groups. A ZooKeeper-based consumer is a member by its registration, a znode below
// /consumers/<group>/ids, and claims a partition with a znode below /consumers/<group>/owners. The ephemerals table
// lists each session's znodes by path. A group with separate sides keeps such consumers and their offsets apart from
// its Kafka-protocol members.

// Group returns a group by ID.
func (v *View) Group(g string) (*Group, bool) { return v.groups.get(g) }

// Groups calls fn for each group in ascending name until it returns false.
func (v *View) Groups(fn func(*Group) bool) { walk(v.groups.rows, "", fn) }

// Members calls fn for each registration that Kafka-protocol members must respect (BindsMembers), in ascending
// ID, until it returns false. A group with separate sides has none: see SeparateMembers.
func (v *View) Members(g string, fn func(memberID string, z *Znode) bool) {
	switch {
	case oldLevelCountsPersistentZnodes(v.Level()):
		v.ZnodeChildren(GroupDir(g)+"/ids", fn)
	case !v.SidesSeparate(g):
		v.liveRegistrations(g, fn)
	}
}

// HasConsumers reports whether a group has ZooKeeper-based members.
func (v *View) HasConsumers(g string) bool {
	found := false
	v.Members(g, func(string, *Znode) bool { found = true; return false })
	return found
}

// Owner returns the claim of a literal owner name.
func (v *View) Owner(g, topic, name string) (*Znode, bool) {
	return v.Znode(GroupDir(g) + "/owners/" + topic + "/" + name)
}

// Owners calls fn for each claim on a topic in ascending name until it returns false.
func (v *View) Owners(g, topic string, fn func(name string, z *Znode) bool) {
	v.ZnodeChildren(GroupDir(g)+"/owners/"+topic, fn)
}

// GroupOwners calls fn for each claim in a group, by topic as in its path and then by name, ascending.
func (v *View) GroupOwners(g string, fn func(topic, name string, z *Znode)) {
	v.ZnodeChildren(GroupDir(g)+"/owners", func(topic string, _ *Znode) bool {
		v.Owners(g, topic, func(name string, z *Znode) bool {
			fn(topic, name, z)
			return true
		})
		return true
	})
}

// groupsOf returns the groups that have offsets or share state in a topic, in ascending name.
func (t *tables) groupsOf(topic string, topicID id.TopicID) (groups []*Group) {
	names := append(t.offsets.index.suffixes(keyName(topic)), t.shares.index.suffixes(string(topicID[:]))...)
	for i := range names {
		names[i], _, _ = strings.Cut(names[i], "\x00")
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if g, ok := t.groups.get(name); ok {
			groups = append(groups, g)
		}
	}
	return groups
}

// positionedGroups is groupsOf, with the groups whose separate ZooKeeper side has offsets in the topic.
func (t *tables) positionedGroups(topic string, topicID id.TopicID, at meta) []*Group {
	groups := t.groupsOf(topic, topicID)
	for _, g := range t.separateZooKeeperSides(at) {
		if dir, ok := t.znodes.get(znodeKey(offsetsDir(g.Name, topic))); ok && dir.Stat.Children > 0 {
			groups = append(groups, g)
		}
	}
	slices.SortFunc(groups, func(a, b *Group) int { return strings.Compare(a.Name, b.Name) })
	return slices.Compact(groups)
}

// TopicGroups calls fn for each group that has offsets or share state in a topic, in ascending name,
// until it returns false.
func (v *View) TopicGroups(topic string, topicID id.TopicID, fn func(*Group) bool) {
	slices.Values(v.positionedGroups(topic, topicID, v.meta))(fn)
}

// GroupsFrom is Groups for the names from first on. It lets a periodic scan proceed in steps.
func (v *View) GroupsFrom(first string, fn func(*Group) bool) {
	ascend(v.groups.rows, first, func(_ string, g *Group) bool { return fn(g) })
}

// ZooKeeperGroups calls fn for each ZooKeeperGroup, which holds a group's published generation, until it returns false.
func (v *View) ZooKeeperGroups(fn func(*ZooKeeperGroup) bool) { walk(v.zooKeeperGroups.rows, "", fn) }

// ZooKeeperGroup returns the state of a group's ZooKeeper-based members.
func (v *View) ZooKeeperGroup(group string) (*ZooKeeperGroup, bool) {
	return v.zooKeeperGroups.get(group)
}

// MemberOf returns the consumer id that a session is registered with in a group.
func (v *View) MemberOf(s id.SessionID, group string) (memberID string, ok bool) {
	return memberOf(v.ephemerals.rows, int64(s), group)
}

func memberOf(ephemerals *tree[*marker], session int64, group string) (memberID string, ok bool) {
	if ephemerals.untyped.size() == 0 || session == 0 {
		return "", false
	}
	prefix := ephemeralKey(session, GroupDir(group)+"/ids/")
	walkKeys(ephemerals, prefix, func(k string, _ *marker) bool {
		memberID, ok = k[len(prefix):], true
		return false
	})
	return memberID, ok
}

// MemberDialect returns the client library of a session's registration in a group. It is
// DialectUnknown if the session has no registration or ParseRegistration rejects it.
func (v *View) MemberDialect(s id.SessionID, group string) Dialect {
	return memberDialect(v.ephemerals.rows, v.znodes.rows, int64(s), group)
}

func memberDialect(ephemerals *tree[*marker], znodes *tree[*Znode], session int64, group string) Dialect {
	member, registered := memberOf(ephemerals, session, group)
	z, ok := znodes.Get(znodeKey(GroupDir(group) + "/ids/" + member))
	if !registered || !ok {
		return DialectUnknown
	}
	reg, _ := ParseRegistration(z.Data)
	return reg.Dialect
}

// GroupsOf calls fn for each group that a session is a member of, ascending, until it returns false.
func (v *View) GroupsOf(s id.SessionID, fn func(group string) bool) {
	if s == 0 {
		return
	}
	prefix := ephemeralKey(int64(s), groupsDir)
	for next := prefix; next != ""; {
		first := next
		next = ""
		ascend(v.ephemerals.rows, first, func(k string, _ *marker) bool {
			path, isInGroup := strings.CutPrefix(k, prefix)
			if !isInGroup {
				return false
			}
			name, rest, _ := strings.Cut(path, "/")
			if strings.HasPrefix(rest, "owners/") { // a member may own thousands of partitions
				next = prefix + name + "/owners0" // '0' follows '/'
				return false
			}
			g, ok := GroupNamed(name)
			return !ok || !strings.HasPrefix(rest, "ids/") || fn(g)
		})
	}
}

// Generation returns the generation that a session sees in a group, or nil if it sees the live
// tree, as members with unknown client libraries do.
func (v *View) Generation(s id.SessionID, group string) *ZooKeeperGroup {
	if v.zooKeeperGroups.size() == 0 || s == 0 {
		return nil
	}
	g, ok := v.ZooKeeperGroup(group)
	if !ok || g.Number == 0 || g.Withdrawn {
		return nil
	}
	// A member that the generation does not list yet sees it too, if its library is known.
	if member, ok := v.MemberOf(s, group); !ok || g.Shows(member) == nil && v.MemberDialect(s, group) == DialectUnknown {
		return nil
	}
	return g
}

// memberOf is View.MemberOf while the entry is being applied.
func (t *tables) memberOf(session int64, group string) (memberID string, ok bool) {
	return memberOf(t.ephemerals.rows, session, group)
}
