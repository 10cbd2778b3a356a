package ztree

import (
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A member with its own view (state.MemberView) sees only itself in the member list, and only its
// assigned partitions in each topic's znode. A change of its assignment is signalled as one change of
// the member list, however many topics it involves. Its topics' znodes never fire a data event.

// viewer returns o's member if that has its own view in g, or else nil.
func (v View) viewer(g *state.Legacy, o Observer) *state.Shown {
	if !g.Coordinated {
		return nil
	}
	own, _ := v.s.MemberOf(o.Session, g.Group)
	return g.Shows(own)
}

// lastEvent returns the zxid of the last change of path that fires the watches of m.
func (v View) lastEvent(path string, g *state.Legacy, m *state.Shown) id.ZXID {
	if path == "/brokers/topics" {
		return g.AllZxid
	}
	rest, isTopic := strings.CutPrefix(path, topicsDir)
	if !isTopic {
		return m.View.Notified
	}
	name, _, depth := topicPath(rest)
	if t, ok := v.s.Topic(name); ok && depth == 0 {
		return t.Stat.Czxid
	}
	return g.Zxid
}

// assignedTopic renders a topic's znode with only a member's assigned partitions.
func (v View) assignedTopic(t *state.Topic, view *state.MemberView) Node {
	data := []byte(topicHead)
	for _, assigned := range view.Assigned {
		if assigned.TopicID != t.ID {
			continue
		}
		for _, n := range assigned.Partitions {
			p, ok := v.s.Partition(t.Name, n)
			if !ok {
				continue
			}
			if len(data) > len(topicHead) {
				data = append(data, ',')
			}
			data = strconv.AppendInt(append(data, '"'), int64(n), 10)
			data = appendIDs(append(data, `":`...), p.Replicas)
		}
	}
	data = append(data, `}}`...)
	s := stat(&t.Stat, len(data))
	s.Mzxid = s.Czxid
	return Node{Data: data, Stat: s}
}
