package zookeeper

import (
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A starting member claims its whole share at once, so it reads nothing until the slowest holder has
// released. It is blocked if that holder is a Kafka-protocol member or a stalled consumer, since either
// may take minutes. Other consumers read the rest of its share meanwhile. The targets do not change, so
// the ordinary reconciliation completes the handover when the holder has released or left.

// notYetNeeded returns the partitions that blocked members leave with their current holders. It omits
// those of stalled consumers, which do not read them.
func (vs *views) notYetNeeded(members []*viewMember) map[state.TopicIDPartition]bool {
	stalledHolders := map[state.TopicIDPartition]*viewMember{}
	for _, m := range members {
		if m.Stalled {
			union(m.Assigned, m.Revoking).Each(func(p state.TopicIDPartition, _ int32) { stalledHolders[p] = m })
		}
	}
	head, hasHead := vs.View.Group(vs.name)
	heldByKafkaMember := func(p state.TopicIDPartition) bool { return hasHead && head.Holder(p.Topic, p.Partition) != nil }
	heldBySlowConsumer := func(p state.TopicIDPartition) bool { // as in jvmconsumer.SlowConsumer
		holder := stalledHolders[p]
		return holder != nil && holder.owned.Has(p) && holder.Progress != state.RebalanceFailing && vs.View.Level() >= state.GroupFactsLevel
	}
	early := map[state.TopicIDPartition]bool{}
	for _, m := range members {
		switch {
		case len(m.owned) > 0:
			continue
		case count(m.Target, heldBySlowConsumer) > 0:
			vs.recheckAt(vs.Now + maxDelay) // a change of the holder's Progress causes no turn
		case count(m.Target, heldByKafkaMember) == 0:
			continue
		}
		m.Target.Each(func(p state.TopicIDPartition, _ int32) { early[p] = stalledHolders[p] == nil || stalledHolders[p] == m })
	}
	return early
}

// reassignUnread moves the partitions that a blocked member has left unclaimed for stalledAfter to running
// consumers. Equal partition numbers of topics with the same subscribers go to the same consumer.
func (vs *views) reassignUnread(members []*viewMember, early map[state.TopicIDPartition]bool) {
	for _, blocked := range members {
		if !blocked.Stalled {
			continue
		}
		unread := filter(blocked.Assigned, func(p state.TopicIDPartition) bool { return early[p] && vs.unowned(p) })
		for _, t := range unread {
			readers := slices.DeleteFunc(slices.Clone(members), func(m *viewMember) bool {
				return len(m.owned) == 0 || m.Stalled || m.releasesSlowly || vs.mode.streams[m.id][vs.topicName(t.TopicID)] == 0
			})
			for i, reader := range readers {
				moved := filter(state.PartitionSet{t}, func(p state.TopicIDPartition) bool { return int(p.Partition)%len(readers) == i })
				reader.Assigned = union(reader.Assigned, moved)
				blocked.Assigned = filter(blocked.Assigned, func(p state.TopicIDPartition) bool { return !moved.Has(p) })
			}
		}
	}
}
