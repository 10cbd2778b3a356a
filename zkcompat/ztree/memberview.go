package ztree

import (
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/jvmconsumer"
)

// A member with a member view (state.MemberView) sees only itself in the member list, and only its
// assigned partitions in each topic's znode. A change of its assignment is signalled as one change of
// the member list, however many topics it involves. Its topics' znodes never fire a data event.
//
// The member views are stored in the group's published generation (state.ZooKeeperGroup, g below), in which each
// member is a state.Shown. A member view's Assigned are the partitions that it shows, Revoking those that the member
// has yet to release, and Target those that it should end up with. The Observer o is the reading session.

// viewer returns o's member if that has a member view in g, or else nil.
func (tr Tree) viewer(g *state.ZooKeeperGroup, o Observer) *state.Shown {
	if !g.Coordinated {
		return nil
	}
	own, _ := tr.s.MemberOf(o.Session, g.Group)
	return g.Shows(own)
}

// MemberView describes o's member view, if it has one. Such a session belongs to only one group.
func (tr Tree) MemberView(o Observer) (own jvmconsumer.MemberView, ok bool) {
	tr.s.GroupsOf(o.Session, func(group string) bool {
		g, _ := tr.s.ZooKeeperGroup(group)
		if !g.HasMemberViews() {
			return true
		}
		if m := tr.viewer(g, o); m != nil {
			own, ok = jvmconsumer.MemberView{Group: group, Member: m.ID, Generation: g.Zxid, Empty: len(m.MemberView.Assigned)+len(m.MemberView.Revoking) == 0,
				Incoming:          func() jvmconsumer.Holders { return tr.incoming(g, o, m.MemberView) },
				LacksOffset:       func() bool { return tr.incomingLacksOffset(group, m.MemberView) },
				Progress:          jvmconsumer.Progress(m.MemberView.Progress),
				GroupChangedSince: func(since id.ZXID) bool { return tr.groupChangedSince(g, since) }}, true
		}
		return !ok
	})
	return own, ok
}

// OmitsPartitions reports whether o's partition maps are those of a member view or lack what Kafka-protocol
// members held (state.ZooKeeperGroup.Omitted).
func (tr Tree) OmitsPartitions(o Observer) (omits bool) {
	tr.s.GroupsOf(o.Session, func(group string) bool {
		g, ok := tr.s.ZooKeeperGroup(group)
		omits = ok && (len(g.Omitted) > 0 || tr.viewer(g, o) != nil)
		return !omits
	})
	return omits
}

// incoming returns who holds the partitions of a member's target that its member view lacks. It omits those who
// will not release them.
func (tr Tree) incoming(g *state.ZooKeeperGroup, o Observer, memberView *state.MemberView) (from jvmconsumer.Holders) {
	memberView.Target.Each(func(p state.TopicIDPartition, _ int32) {
		if memberView.Assigned.Has(p) {
			return
		}
		t, exists := tr.s.TopicByID(p.Topic)
		if !exists {
			return
		}
		holding := tr.s.Holding(g.Group, t.Name, p.Partition)
		switch owner := g.MemberViewOf(holding.Consumer); {
		case holding.ByMember():
			from |= jvmconsumer.KafkaMember
		case holding.Owner == nil: // the coordinator is about to pass it on
			from |= jvmconsumer.ActiveConsumer
		case owner == nil, owner == memberView, owner.Progress == state.RebalanceFailing:
			// The holder has no member view, is this member itself, or keeps failing to rebalance. Waiting would not
			// help.
		case !owner.Stalled:
			from |= jvmconsumer.ActiveConsumer
		default:
			from |= jvmconsumer.SlowConsumer
		}
	})
	if from != 0 && tr.mustRelease(o, memberView) {
		return 0
	}
	return from
}

// incomingLacksOffset reports whether a partition of a member's target is not in its member view yet, and has no
// committed offset.
func (tr Tree) incomingLacksOffset(group string, memberView *state.MemberView) (lacks bool) {
	memberView.Target.Each(func(p state.TopicIDPartition, _ int32) {
		t, exists := tr.s.TopicByID(p.Topic)
		if !exists || memberView.Assigned.Has(p) {
			return
		}
		offset, committed := tr.s.Offset(group, t.Name, p.Partition)
		lacks = lacks || !committed || offset.Offset < 0
	})
	return lacks
}

// mustRelease reports whether a member has owner znodes outside its member view. Others wait for those, so it
// must not wait for them too. Only a consumer of 0.8.1 reads its member view before it releases.
func (tr Tree) mustRelease(o Observer, memberView *state.MemberView) bool {
	return slices.ContainsFunc(tr.s.Ephemerals(o.Session), func(path string) bool {
		owner := state.ParsePath(path)
		t, exists := tr.s.Topic(owner.Topic)
		partition, _ := state.ParsePartition(owner.Name)
		return owner.Kind == state.PathOwner &&
			(!exists || !memberView.Assigned.Has(state.TopicIDPartition{Topic: t.ID, Partition: partition}))
	})
}

// groupChangedSince reports whether ZooKeeper would have fired a member's watch that its member view mutes.
func (tr Tree) groupChangedSince(g *state.ZooKeeperGroup, since id.ZXID) bool {
	if ids, ok := tr.s.Znode(state.GroupDir(g.Group) + "/ids"); ok && ids.Stat.Pzxid > since {
		return true
	}
	return slices.ContainsFunc(g.Topics, func(shown state.ShownTopic) bool {
		t, exists := tr.s.Topic(shown.Name)
		return exists && t.Pzxid > max(since, t.Stat.Czxid)
	})
}

// lastEvent returns the zxid of the last change of path that fires the watches of m.
func (tr Tree) lastEvent(path string, g *state.ZooKeeperGroup, m *state.Shown) id.ZXID {
	if path == "/brokers/topics" {
		return g.AllZxid
	}
	rest, isTopic := strings.CutPrefix(path, topicsDir)
	if !isTopic {
		return m.MemberView.Notified
	}
	name, _, kind := topicPath(rest)
	if t, ok := tr.s.Topic(name); ok && kind == topicRoot {
		return t.Stat.Czxid
	}
	return g.Zxid
}

// assignedTopic renders a topic's znode with only the given partitions.
func (tr Tree) assignedTopic(t *state.Topic, partitions state.PartitionSet) Node {
	data := []byte(topicHead)
	for _, assigned := range partitions {
		if assigned.TopicID != t.ID {
			continue
		}
		for _, n := range assigned.Partitions {
			p, ok := tr.s.Partition(t.Name, n)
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
