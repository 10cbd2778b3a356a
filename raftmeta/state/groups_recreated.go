package state

import (
	"cmp"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A JVM consumer keeps committing its positions in a deleted topic until it rebalances, and repeats a
// failed commit for some seconds after that. If the topic is created again, those positions would make
// the group skip its first records. A generation therefore marks each topic that was deleted under its
// members. The mark ends for a partition at its next claim, and altogether with the last session that
// has known the deleted topic.
//
// A generation (ZooKeeperGroup) is the frozen list of members and topics that the consumers are shown for one
// rebalance, and its field deleted has the marks. A claim is the creation of a partition's owner znode.

// exactJVMConsumersLevel marks a deleted topic only for members with the JVM consumer's exact formats.
const exactJVMConsumersLevel = release011Level

// deletionMark records that a topic of an earlier generation was deleted.
type deletionMark struct {
	topic     string
	id        id.TopicID // of the deleted topic, which an undelete brings back
	since     id.ZXID    // members that registered later have no position in it
	unclaimed []int32    // its partition numbers that nobody has claimed in a new topic, ascending
}

// maxDeletionMarks bounds the marks of a group whose filter matches short-lived topics. The oldest go first.
const maxDeletionMarks = 1000

func (g *ZooKeeperGroup) findDeletionMark(topic string) (int, bool) {
	return slices.BinarySearchFunc(g.deleted, topic, func(m deletionMark, topic string) int { return cmp.Compare(m.topic, topic) })
}

// deletedTopicsOf returns the marks of the generation that follows old.
func (s *groupsOwner) deletedTopicsOf(old, next *ZooKeeperGroup) (marks []deletionMark) {
	if s.meta.Level < GroupFactsLevel {
		return nil
	}
	for _, shown := range old.Topics {
		if t, exists := s.read.topics.get(shown.Name); shown.Partitions > 0 && (!exists || t.ID != shown.ID) {
			marks = append(marks, deletionMark{shown.Name, shown.ID, next.Zxid, AllPartitions(shown.Partitions)})
		}
	}
	marks = append(marks, old.deleted...)
	marks = slices.DeleteFunc(marks, func(m deletionMark) bool { return !s.read.hasJVMConsumerFrom(next, m.since, s.meta.Level) })
	slices.SortStableFunc(marks, func(a, b deletionMark) int { return cmp.Compare(b.since, a.since) })
	marks = marks[:min(len(marks), maxDeletionMarks)]
	slices.SortStableFunc(marks, func(a, b deletionMark) int { return cmp.Compare(a.topic, b.topic) })
	marks = slices.CompactFunc(marks, func(a, b deletionMark) bool { return a.topic == b.topic }) // keeps the newest
	return append([]deletionMark(nil), marks...)
}

// hasJVMConsumerFrom reports whether a JVM consumer of a generation has been registered since before a change.
func (t *tables) hasJVMConsumerFrom(g *ZooKeeperGroup, before id.ZXID, level uint32) bool {
	return slices.ContainsFunc(g.Members, func(m *Shown) bool {
		z, registered := t.znodes.get(znodeKey(GroupDir(g.Group) + "/ids/" + m.ID))
		if !registered || z.Dialect != DialectJVM || z.Stat.Czxid >= before {
			return false
		}
		// Another library may not claim again, or may resume after the offset 0 that replaces its commit.
		isJVMConsumer := HasJVMPrefix(g.Group, m.ID) && HasJVMFormat(z.Data)
		return isJVMConsumer || oldLevelMarksForJVMLookalikes(level)
	})
}

// endDeletionMark ends the mark of a partition that has just been claimed.
func (s *groupsOwner) endDeletionMark(group, topic string, partition int32) {
	old, ok := s.zooKeeperGroups.get(group)
	if !ok {
		return
	}
	i, marked := old.findDeletionMark(topic)
	if shown, _ := old.Topic(topic); !marked || shown.Partitions == 0 { // a late claim of the deleted topic
		return
	}
	g := *old
	g.deleted = slices.Clone(old.deleted)
	mark := &g.deleted[i]
	mark.unclaimed = slices.DeleteFunc(slices.Clone(mark.unclaimed), func(n int32) bool { return n == partition })
	if len(mark.unclaimed) == 0 {
		g.deleted = slices.Concat(g.deleted[:i], g.deleted[i+1:])
	}
	s.zooKeeperGroups.put(group, &g)
}

// isRecreated reports whether a consumer's commit of a partition can only be a position in a deleted topic
// of the same name.
//
// That requires a deletion that the generation still shows or has marked, a JVM consumer that was registered
// before it, and no Kafka-protocol member that may hold the partition.
func (t *tables) isRecreated(group, topic string, partition int32, who holders) bool {
	g, published := t.zooKeeperGroups.get(group)
	if !published || who.level < GroupFactsLevel {
		return false
	}
	current, exists := t.topics.get(topic)
	if !exists || partition >= current.Partitions {
		return false
	}
	shown, covered := g.Topic(topic)
	// Until the next generation marks the topic, the current one shows the deleted topic's ID.
	stale := shown.ID != current.ID && partition < shown.Partitions
	since := current.Stat.Czxid // consumers that registered later have no position in the deleted topic
	if i, marked := g.findDeletionMark(topic); marked && !stale {
		mark := &g.deleted[i]
		willBeClaimed := covered || g.AllTopics && g.Zxid < current.Stat.Czxid
		stale = willBeClaimed && mark.id != current.ID && slices.Contains(mark.unclaimed, partition)
		since = mark.since
	}
	// An operator can switch this protection off with either gate.
	if !stale || !t.gateOn(group, GateCommit) || !t.gateOn(group, GateOffset) {
		return false
	}
	member, byLeader := who.member(group, topic, partition)
	return member == nil && !byLeader && t.hasJVMConsumerFrom(g, since, who.level)
}

// RecreatedPartitions returns the partitions whose topic was deleted and created again under a group's JVM
// consumers, and that none has claimed since. Their consumers' commits do not count.
func (v *View) RecreatedPartitions(group string) (partitions []id.TopicPartition) {
	g, ok := v.ZooKeeperGroup(group)
	if !ok {
		return nil
	}
	who := holders{v.groups.rows, v.topics.rows, v.brokers.rows, v.znodes.rows, v.meta.Level}
	for _, mark := range g.deleted {
		for _, n := range mark.unclaimed {
			if v.isRecreated(group, mark.topic, n, who) {
				partitions = append(partitions, id.TopicPartition{Topic: mark.topic, Partition: n})
			}
		}
	}
	return partitions
}
