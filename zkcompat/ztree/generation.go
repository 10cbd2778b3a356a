package ztree

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/jvmconsumer"
)

// A ZooKeeper-based consumer sees its group's members and topics as of the published generation
// (state.ZooKeeperGroup). All members therefore compute their assignment from the same input, and learn of
// a change only when it is complete. A member's own registration is always live, as is the whole
// tree for other clients.
//
// "Shown" means as a generation presents it. g.Shows returns a member's registration in g, or nil. g.All is
// its list of all topics, which applies if g.AllTopics is set. g.Omitted holds the partitions that its
// partition maps leave out because Kafka-protocol members held them. viewer returns the reader's member if it
// has a member view (memberview.go), and otherwise nil.

// Gated reports whether o sees path through a generation, and that generation's zxid. If so,
// changes to the live znode do not fire o's watches.
func (v Tree) Gated(path string, o Observer) (since id.ZXID, gated bool) {
	g := v.generation(path, o)
	if g == nil {
		return 0, false
	}
	if m := v.viewer(g, o); m != nil {
		return v.lastEvent(path, g, m), true
	}
	if jvmconsumer.IsMemberList(path) {
		return max(g.Zxid, g.IDs.Pzxid), true // a live reset changes the list within a generation
	}
	return g.Zxid, true
}

// AwaitsGeneration reports whether o is a registered JVM or kafka-node consumer that the published generation of
// a group with Kafka-protocol members lacks.
func (v Tree) AwaitsGeneration(o Observer) (awaits bool) {
	v.s.GroupsOf(o.Session, func(group string) bool {
		own, _ := v.s.MemberOf(o.Session, group)
		head, ok := v.s.Group(group)
		g := v.s.Generation(o.Session, group)
		isMissing := ok && head.Consumer && g != nil && g.Shows(own) == nil
		if isMissing {
			dialect := v.s.MemberDialect(o.Session, group)
			awaits = dialect == state.DialectJVM || dialect == state.DialectKafkaNode
		}
		return !awaits
	})
	return awaits
}

// Republished returns a function that reports whether a later view has another generation or member view for o,
// or none. It takes a few lookups for each of o's groups.
func (v Tree) Republished(o Observer) func(later Tree) bool {
	type publication struct {
		group, member string
		number        int32
		view          *state.MemberView
	}
	publicationIn := func(s *state.View, group, member string) publication {
		g, _ := s.ZooKeeperGroup(group)
		return publication{group, member, g.Generation(), g.MemberViewOf(member)}
	}
	var seen []publication
	v.s.GroupsOf(o.Session, func(group string) bool {
		member, _ := v.s.MemberOf(o.Session, group)
		seen = append(seen, publicationIn(v.s, group, member))
		return true
	})
	return func(later Tree) bool {
		return slices.ContainsFunc(seen, func(p publication) bool { return p != publicationIn(later.s, p.group, p.member) })
	}
}

// Unlimited reports whether the load gate does not apply to o: it is not a member of a group, the
// gate is off, or its client library is unknown.
func (v Tree) Unlimited(o Observer) bool {
	unlimited := true
	v.s.GroupsOf(o.Session, func(group string) bool {
		unlimited = !v.s.GateOn(group, state.GateLoad) ||
			v.s.Generation(o.Session, group) == nil && v.s.MemberDialect(o.Session, group) == state.DialectUnknown
		return !unlimited
	})
	return unlimited
}

// Listing returns the generation that o sees if path is a group's ids directory, or else nil.
func (v Tree) Listing(path string, o Observer) *state.ZooKeeperGroup {
	if !strings.HasPrefix(path, groupsDir) || !strings.HasSuffix(path, "/ids") {
		return nil
	}
	return v.generation(path, o)
}

// generation returns the generation through which o sees path, or nil for the live tree.
func (v Tree) generation(path string, o Observer) *state.ZooKeeperGroup {
	if o.Session == 0 {
		return nil
	}
	if rest, ok := strings.CutPrefix(path, groupsDir); ok {
		name, rest, _ := strings.Cut(rest, "/")
		group, ok := state.GroupNamed(name)
		if !ok {
			return nil
		}
		if rest == "ids" {
			return v.s.Generation(o.Session, group)
		}
		member, ok := strings.CutPrefix(rest, "ids/")
		if !ok || strings.Contains(member, "/") {
			return nil
		}
		if own, ok := v.s.MemberOf(o.Session, group); !ok || own == member {
			return nil
		}
		return v.s.Generation(o.Session, group)
	}
	rest, ok := strings.CutPrefix(path, "/brokers/topics")
	if !ok {
		return nil
	}
	var found *state.ZooKeeperGroup // from the first of the session's groups that covers the path
	v.s.GroupsOf(o.Session, func(group string) bool {
		if g := v.s.Generation(o.Session, group); g != nil && coversTopicPath(g, rest) {
			found = g
		}
		return found == nil
	})
	return found
}

// coversTopicPath reports whether g determines the znode at "/brokers/topics" + rest.
func coversTopicPath(g *state.ZooKeeperGroup, rest string) bool {
	switch {
	case rest == "":
		return g.AllTopics
	case rest[0] != '/':
		return false
	}
	name, _, kind := topicPath(rest[1:])
	_, listed := g.Topic(name)
	return listed && (kind == topicRoot || kind == partitionsNode)
}

// isShownList reports whether a gated path is the list of members or of topics.
func isShownList(path string) bool {
	if rest, ok := strings.CutPrefix(path, groupsDir); ok {
		_, rest, _ = strings.Cut(rest, "/")
		return rest == "ids"
	}
	return path == "/brokers/topics"
}

// shownPzxid returns the Pzxid of the list of members or of topics for a member of g.
func (v Tree) shownPzxid(path string, g *state.ZooKeeperGroup, o Observer) int64 {
	if path == "/brokers/topics" {
		return int64(g.AllZxid)
	}
	if viewer := v.viewer(g, o); viewer != nil {
		return int64(viewer.MemberView.Notified)
	}
	return int64(g.IDs.Pzxid)
}

// shownList is Node for the list of members or of topics, and a member of g.
func (v Tree) shownList(path string, g *state.ZooKeeperGroup, o Observer) (Node, bool) {
	z, ok := v.s.Znode(path)
	if !ok {
		return Node{}, false
	}
	n := v.stored(path, z)
	if path == "/brokers/topics" {
		n.Stat.NumChildren = int32(len(v.shownTopics(g, nil)))
	} else {
		n.Stat = stat(&g.IDs, len(n.Data))
		n.Stat.NumChildren = int32(len(v.shownIDs(g, o, nil)))
	}
	n.Stat.Pzxid = v.shownPzxid(path, g, o)
	return n, true
}

// shownNode is Node for a member of g.
func (v Tree) shownNode(path string, g *state.ZooKeeperGroup, o Observer) (Node, bool) {
	switch {
	case isShownList(path):
		return v.shownList(path, g, o)
	case strings.HasPrefix(path, groupsDir):
		_, name := state.SplitPath(path)
		m := g.Shows(name)
		if m == nil && o.Listed != nil && o.Listed.Group == g.Group {
			m = o.Listed.Shows(name)
		}
		if m != nil {
			return v.stored(path, &m.Node), true
		}
		return Node{}, false
	}
	viewer := v.viewer(g, o)
	name, _, kind := topicPath(path[len(topicsDir):])
	st, _ := g.Topic(name)
	t, ok := v.s.Topic(name)
	switch {
	case !ok || st.Partitions == 0 || t.ID != st.ID:
		// The topic is gone, did not exist for the generation, or has been created again since.
		return Node{}, false
	case viewer != nil && kind == topicRoot:
		return v.assignedTopic(t, viewer.MemberView.Assigned), true
	case len(g.Omitted) > 0 && kind == topicRoot:
		return v.assignedTopic(t, state.PartitionSet{{TopicID: t.ID, Partitions: g.PartitionsOf(st)}}), true
	case t.Partitions == st.Partitions:
		return v.topic(path[len(topicsDir):])
	case kind == partitionsNode:
		s := partitionsStat(t)
		s.NumChildren, s.Cversion, s.Pzxid = st.Partitions, st.Partitions, min(s.Pzxid, int64(g.Zxid))
		return Node{Stat: s}, true
	}
	// The topic has grown since the generation, so the new partitions and the zxid of that change are hidden.
	data := v.topicJSON(t, st.Partitions)
	s := stat(&t.Stat, len(data))
	s.Mzxid = min(s.Mzxid, int64(g.Zxid))
	return Node{Data: data, Stat: s}, true
}

func (v Tree) shownIDs(g *state.ZooKeeperGroup, o Observer, names []string) []string {
	if m := v.viewer(g, o); m != nil {
		return append(names, m.ID)
	}
	for _, m := range g.Members {
		names = append(names, m.ID)
	}
	if own, ok := v.s.MemberOf(o.Session, g.Group); ok && g.Shows(own) == nil {
		names = append(names, own) // a member sees itself even if it has not been admitted
	}
	return names
}

func (v Tree) shownTopics(g *state.ZooKeeperGroup, names []string) []string {
	for _, t := range g.All {
		if _, ok := v.s.Topic(t); ok {
			names = append(names, t)
		}
	}
	return names
}

// shownChildren is Children for a member of g.
func (v Tree) shownChildren(path string, g *state.ZooKeeperGroup, o Observer, names []string) ([]string, Stat, bool) {
	n, ok := v.shownNode(path, g, o)
	if !ok {
		return names, Stat{}, false
	}
	switch {
	case path == "/brokers/topics":
		names = v.shownTopics(g, names)
	case strings.HasPrefix(path, topicsDir):
		names = appendBelowTopic(path[len(topicsDir):], n.Stat.NumChildren, names)
	case strings.HasSuffix(path, "/ids") && state.ParsePath(path).Kind == state.PathGroupDir:
		names = v.shownIDs(g, o, names)
	}
	return names, n.Stat, true
}

// left reports the session whose membership a deletion ended.
func left(c *state.Change) (id.SessionID, bool) {
	return c.Session, c.Session != 0 && strings.HasPrefix(c.Path, groupsDir) && state.ParsePath(c.Path).Kind == state.PathMember
}
