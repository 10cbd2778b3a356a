package ztree

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/jvmconsumer"
)

// A ZooKeeper-based consumer sees its group's members and topics as of the published generation
// (state.ZooKeeperGroup), a snapshot that the group coordinator takes. All members therefore compute their
// assignment from the same input, and learn of a change only when it is complete. A member's own registration is
// always live, as is the whole tree for other clients. The functions named shown... return a znode as a
// generation presents it.
//
// If the coordinator assigns the group's partitions, each member has a member view, which shows only that member and
// its partitions. Tree.viewer returns the reader's entry in such a generation, and nil in any other.

// GenerationZxid returns the zxid of the generation through which o sees path, or false if o sees the live
// znode. In a generation, o's watches fire on the event Shown instead of on changes to the live znode.
func (tr Tree) GenerationZxid(path string, o Observer) (since id.ZXID, inGeneration bool) {
	g := tr.generation(path, o)
	if g == nil {
		return 0, false
	}
	if m := tr.viewer(g, o); m != nil {
		return tr.lastEvent(path, g, m), true
	}
	if jvmconsumer.IsMemberList(path) {
		return max(g.Zxid, g.IDs.Pzxid), true // a live reset changes the list within a generation
	}
	return g.Zxid, true
}

// AwaitsGeneration reports whether o is a registered JVM or kafka-node consumer that the published generation of
// a group with Kafka-protocol members lacks.
func (tr Tree) AwaitsGeneration(o Observer) (awaits bool) {
	tr.s.GroupsOf(o.Session, func(group string) bool {
		own, _ := tr.s.MemberOf(o.Session, group)
		head, ok := tr.s.Group(group)
		g := tr.s.Generation(o.Session, group)
		isMissing := ok && head.Consumer && g != nil && g.Shows(own) == nil
		if isMissing {
			dialect := tr.s.MemberDialect(o.Session, group)
			awaits = dialect == state.DialectJVM || dialect == state.DialectKafkaNode
		}
		return !awaits
	})
	return awaits
}

// Republished returns a function that reports whether a later tree has another generation or member view for o,
// or none. It takes a few lookups for each of o's groups.
func (tr Tree) Republished(o Observer) func(later Tree) bool {
	type publication struct {
		group, member string
		number        int32
		memberView    *state.MemberView
	}
	publicationIn := func(s *state.View, group, member string) publication {
		g, _ := s.ZooKeeperGroup(group)
		return publication{group, member, g.Generation(), g.MemberViewOf(member)}
	}
	var seen []publication
	tr.s.GroupsOf(o.Session, func(group string) bool {
		member, _ := tr.s.MemberOf(o.Session, group)
		seen = append(seen, publicationIn(tr.s, group, member))
		return true
	})
	return func(later Tree) bool {
		return slices.ContainsFunc(seen, func(p publication) bool { return p != publicationIn(later.s, p.group, p.member) })
	}
}

// Unlimited reports whether o is exempt from the limit on reads per second: it is not a member of a group, the
// group's gate state.GateLoad is off, or its client library is unknown.
func (tr Tree) Unlimited(o Observer) bool {
	unlimited := true
	tr.s.GroupsOf(o.Session, func(group string) bool {
		unlimited = !tr.s.GateOn(group, state.GateLoad) ||
			tr.s.Generation(o.Session, group) == nil && tr.s.MemberDialect(o.Session, group) == state.DialectUnknown
		return !unlimited
	})
	return unlimited
}

// Listing returns the generation that o sees if path is a group's ids directory, or else nil.
func (tr Tree) Listing(path string, o Observer) *state.ZooKeeperGroup {
	if !strings.HasPrefix(path, groupsDir) || !strings.HasSuffix(path, "/ids") {
		return nil
	}
	return tr.generation(path, o)
}

// generation returns the generation through which o sees path, or nil for the live tree.
func (tr Tree) generation(path string, o Observer) *state.ZooKeeperGroup {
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
			return tr.s.Generation(o.Session, group)
		}
		member, ok := strings.CutPrefix(rest, "ids/")
		if !ok || strings.Contains(member, "/") {
			return nil
		}
		if own, ok := tr.s.MemberOf(o.Session, group); !ok || own == member {
			return nil
		}
		return tr.s.Generation(o.Session, group)
	}
	rest, ok := strings.CutPrefix(path, "/brokers/topics")
	if !ok {
		return nil
	}
	var found *state.ZooKeeperGroup // from the first of the session's groups that covers the path
	tr.s.GroupsOf(o.Session, func(group string) bool {
		if g := tr.s.Generation(o.Session, group); g != nil && coversTopicPath(g, rest) {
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

// isShownList reports whether a path in a generation is the list of members or of topics.
func isShownList(path string) bool {
	if rest, ok := strings.CutPrefix(path, groupsDir); ok {
		_, rest, _ = strings.Cut(rest, "/")
		return rest == "ids"
	}
	return path == "/brokers/topics"
}

// shownPzxid returns the Pzxid of the list of members or of topics for a member of g.
func (tr Tree) shownPzxid(path string, g *state.ZooKeeperGroup, o Observer) int64 {
	if path == "/brokers/topics" {
		return int64(g.AllZxid)
	}
	if viewer := tr.viewer(g, o); viewer != nil {
		return int64(viewer.MemberView.Notified)
	}
	return int64(g.IDs.Pzxid)
}

// shownList is Node for the list of members or of topics, and a member of g.
func (tr Tree) shownList(path string, g *state.ZooKeeperGroup, o Observer) (Node, bool) {
	z, ok := tr.s.Znode(path)
	if !ok {
		return Node{}, false
	}
	n := tr.stored(path, z)
	if path == "/brokers/topics" {
		n.Stat.NumChildren = int32(len(tr.shownTopics(g, nil)))
	} else {
		n.Stat = stat(&g.IDs, len(n.Data))
		n.Stat.NumChildren = int32(len(tr.shownIDs(g, o, nil)))
	}
	n.Stat.Pzxid = tr.shownPzxid(path, g, o)
	return n, true
}

// shownNode is Node for a member of g.
func (tr Tree) shownNode(path string, g *state.ZooKeeperGroup, o Observer) (Node, bool) {
	switch {
	case isShownList(path):
		return tr.shownList(path, g, o)
	case strings.HasPrefix(path, groupsDir):
		_, name := state.SplitPath(path)
		m := g.Shows(name)
		if m == nil && o.Listed != nil && o.Listed.Group == g.Group {
			m = o.Listed.Shows(name)
		}
		if m != nil {
			return tr.stored(path, &m.Node), true
		}
		return Node{}, false
	}
	viewer := tr.viewer(g, o)
	name, _, kind := topicPath(path[len(topicsDir):])
	st, _ := g.Topic(name)
	t, ok := tr.s.Topic(name)
	switch {
	case !ok || st.Partitions == 0 || t.ID != st.ID:
		// The topic is gone, did not exist for the generation, or has been created again since.
		return Node{}, false
	case viewer != nil && kind == topicRoot:
		return tr.assignedTopic(t, viewer.MemberView.Assigned), true
	case len(g.Omitted) > 0 && kind == topicRoot:
		return tr.assignedTopic(t, state.PartitionSet{{TopicID: t.ID, Partitions: g.PartitionsOf(st)}}), true
	case t.Partitions == st.Partitions:
		return tr.topic(path[len(topicsDir):])
	case kind == partitionsNode:
		s := partitionsStat(t)
		s.NumChildren, s.Cversion, s.Pzxid = st.Partitions, st.Partitions, min(s.Pzxid, int64(g.Zxid))
		return Node{Stat: s}, true
	}
	// The topic has grown since the generation, so the new partitions and the zxid of that change are hidden.
	data := tr.topicJSON(t, st.Partitions)
	s := stat(&t.Stat, len(data))
	s.Mzxid = min(s.Mzxid, int64(g.Zxid))
	return Node{Data: data, Stat: s}, true
}

func (tr Tree) shownIDs(g *state.ZooKeeperGroup, o Observer, names []string) []string {
	if m := tr.viewer(g, o); m != nil {
		return append(names, m.ID)
	}
	for _, m := range g.Members {
		names = append(names, m.ID)
	}
	if own, ok := tr.s.MemberOf(o.Session, g.Group); ok && g.Shows(own) == nil {
		names = append(names, own) // a member sees itself even if it has not been admitted
	}
	return names
}

func (tr Tree) shownTopics(g *state.ZooKeeperGroup, names []string) []string {
	for _, t := range g.All {
		if _, ok := tr.s.Topic(t); ok {
			names = append(names, t)
		}
	}
	return names
}

// shownChildren is Children for a member of g.
func (tr Tree) shownChildren(path string, g *state.ZooKeeperGroup, o Observer, names []string) ([]string, Stat, bool) {
	n, ok := tr.shownNode(path, g, o)
	if !ok {
		return names, Stat{}, false
	}
	switch {
	case path == "/brokers/topics":
		names = tr.shownTopics(g, names)
	case strings.HasPrefix(path, topicsDir):
		names = appendBelowTopic(path[len(topicsDir):], n.Stat.NumChildren, names)
	case strings.HasSuffix(path, "/ids") && state.ParsePath(path).Kind == state.PathGroupDir:
		names = tr.shownIDs(g, o, names)
	}
	return names, n.Stat, true
}

// left reports the session whose membership a deletion ended.
func left(c *state.Change) (id.SessionID, bool) {
	return c.Session, c.Session != 0 && strings.HasPrefix(c.Path, groupsDir) && state.ParsePath(c.Path).Kind == state.PathMember
}
