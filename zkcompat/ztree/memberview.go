package ztree

import (
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/jvmconsumer"
)

// A member with its own view (state.MemberView) sees only itself in the member list, and only its
// assigned partitions in each topic's znode. A change of its assignment is signalled as one change of
// the member list, however many topics it involves. Its topics' znodes never fire a data event.
//
// In a view, Assigned and Revoking are the partitions that the member holds, and Target those that it should
// have. Stalled means that it has not followed its view for some time. Notified is the zxid at which its
// watch on the member list last fired. An interim generation is one that all members share, and whose
// partition maps omit what Kafka-protocol members held (state.ZooKeeperGroup.Omitted).

// viewer returns o's member if that has its own view in g, or else nil.
func (v Tree) viewer(g *state.ZooKeeperGroup, o Observer) *state.Shown {
	if !g.Coordinated {
		return nil
	}
	own, _ := v.s.MemberOf(o.Session, g.Group)
	return g.Shows(own)
}

// MemberView describes o's member view, if it has one. Such a session belongs to only one group.
func (v Tree) MemberView(o Observer) (view jvmconsumer.MemberView, ok bool) {
	v.s.GroupsOf(o.Session, func(group string) bool {
		g, _ := v.s.ZooKeeperGroup(group)
		if !g.HasMemberViews() {
			return true
		}
		if m := v.viewer(g, o); m != nil {
			view, ok = jvmconsumer.MemberView{Group: group, Member: m.ID, Generation: g.Zxid, Empty: len(m.MemberView.Assigned)+len(m.MemberView.Revoking) == 0,
				Incoming:          func() jvmconsumer.Holders { return v.incoming(g, o, m.MemberView) },
				LacksOffset:       func() bool { return v.incomingLacksOffset(group, m.MemberView) },
				Progress:          jvmconsumer.Progress(m.MemberView.Progress),
				GroupChangedSince: func(since id.ZXID) bool { return v.groupChangedSince(g, since) }}, true
		}
		return !ok
	})
	return view, ok
}

// OmitsPartitions reports whether o's partition maps are those of a member view or an interim generation.
func (v Tree) OmitsPartitions(o Observer) (omits bool) {
	v.s.GroupsOf(o.Session, func(group string) bool {
		g, ok := v.s.ZooKeeperGroup(group)
		omits = ok && (len(g.Omitted) > 0 || v.viewer(g, o) != nil)
		return !omits
	})
	return omits
}

// incoming returns who holds the partitions of a member's target that its view lacks. It omits those who
// will not release them.
func (v Tree) incoming(g *state.ZooKeeperGroup, o Observer, view *state.MemberView) (from jvmconsumer.Holders) {
	view.Target.Each(func(p state.TopicIDPartition, _ int32) {
		if view.Assigned.Has(p) {
			return
		}
		t, exists := v.s.TopicByID(p.Topic)
		if !exists {
			return
		}
		holding := v.s.Holding(g.Group, t.Name, p.Partition)
		switch owner := g.MemberViewOf(holding.Consumer); {
		case holding.ByMember():
			from |= jvmconsumer.KafkaMember
		case holding.Owner == nil: // the coordinator is about to pass it on
			from |= jvmconsumer.ActiveConsumer
		case owner == nil, owner == view, owner.Progress == state.RebalanceFailing:
			// The holder has no view, is this member itself, or keeps failing to rebalance. Waiting would not
			// help.
		case !owner.Stalled:
			from |= jvmconsumer.ActiveConsumer
		default:
			from |= jvmconsumer.SlowConsumer
		}
	})
	if from != 0 && v.mustRelease(o, view) {
		return 0
	}
	return from
}

// incomingLacksOffset reports whether a partition of a member's target is not in its view yet, and has no
// committed offset.
func (v Tree) incomingLacksOffset(group string, view *state.MemberView) (lacks bool) {
	view.Target.Each(func(p state.TopicIDPartition, _ int32) {
		t, exists := v.s.TopicByID(p.Topic)
		if !exists || view.Assigned.Has(p) {
			return
		}
		offset, committed := v.s.Offset(group, t.Name, p.Partition)
		lacks = lacks || !committed || offset.Offset < 0
	})
	return lacks
}

// mustRelease reports whether a member has owner znodes outside its view. Others wait for those, so it
// must not wait for them in turn. Only a consumer of 0.8.1 reads its view before it releases.
func (v Tree) mustRelease(o Observer, view *state.MemberView) bool {
	return slices.ContainsFunc(v.s.Ephemerals(o.Session), func(path string) bool {
		owner := state.ParsePath(path)
		t, exists := v.s.Topic(owner.Topic)
		partition, _ := state.ParsePartition(owner.Name)
		return owner.Kind == state.PathOwner &&
			(!exists || !view.Assigned.Has(state.TopicIDPartition{Topic: t.ID, Partition: partition}))
	})
}

// groupChangedSince reports whether ZooKeeper would have fired a member's watch that its view mutes.
func (v Tree) groupChangedSince(g *state.ZooKeeperGroup, since id.ZXID) bool {
	if ids, ok := v.s.Znode(state.GroupDir(g.Group) + "/ids"); ok && ids.Stat.Pzxid > since {
		return true
	}
	return slices.ContainsFunc(g.Topics, func(shown state.ShownTopic) bool {
		t, exists := v.s.Topic(shown.Name)
		return exists && t.Pzxid > max(since, t.Stat.Czxid)
	})
}

// lastEvent returns the zxid of the last change of path that fires the watches of m.
func (v Tree) lastEvent(path string, g *state.ZooKeeperGroup, m *state.Shown) id.ZXID {
	if path == "/brokers/topics" {
		return g.AllZxid
	}
	rest, isTopic := strings.CutPrefix(path, topicsDir)
	if !isTopic {
		return m.MemberView.Notified
	}
	name, _, kind := topicPath(rest)
	if t, ok := v.s.Topic(name); ok && kind == topicRoot {
		return t.Stat.Czxid
	}
	return g.Zxid
}

// assignedTopic renders a topic's znode with only the given partitions.
func (v Tree) assignedTopic(t *state.Topic, partitions state.PartitionSet) Node {
	data := []byte(topicHead)
	for _, assigned := range partitions {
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
