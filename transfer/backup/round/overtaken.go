package round

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// markOvertaken makes the partitions partial whose records a group consumed after the barrier, and
// that were deleted before their upload. The restored group would skip them. Kafka Streams purges
// its repartition topics in this way. then is the View of the barrier.
func markOvertaken(then, now *state.View, partitions []*partition) {
	trimmed := map[state.TopicIDPartition]*partition{}
	for _, p := range partitions {
		if p.chain.Start > p.previousStart {
			trimmed[p.key] = p
		}
	}
	if len(trimmed) == 0 {
		return
	}
	for g := range now.Groups {
		if current := positions(now, g.Name, trimmed); len(current) > 0 {
			markPassed(g.Name, positions(then, g.Name, trimmed), current)
		}
		if current := zooKeeperPositions(now, g.Name, trimmed); len(current) > 0 {
			markPassed(g.Name, zooKeeperPositions(then, g.Name, trimmed), current)
		}
	}
}

// markPassed makes the partitions partial whose start lies between a group's saved and current offsets.
func markPassed(group string, saved, current map[*partition]id.Offset) {
	for p, offset := range current {
		if saved[p] < p.chain.Start && p.chain.Start <= offset {
			p.chain.Partial = true
			p.err = fmt.Errorf("records that group %s had not committed at the start of the round were deleted before their upload", group)
		}
	}
}

// zooKeeperPositions is positions for a group's separate ZooKeeper side.
func zooKeeperPositions(v *state.View, group string, among map[state.TopicIDPartition]*partition) map[*partition]id.Offset {
	found := map[*partition]id.Offset{}
	v.SeparatePositions(group, func(at state.Position) {
		t, exists := v.Topic(at.Topic)
		if !exists {
			return
		}
		if p := among[state.TopicIDPartition{Topic: t.ID, Partition: at.Partition}]; p != nil {
			found[p] = at.At
		}
	})
	return found
}

// positions returns the offsets at which a group would resume in the given partitions.
func positions(v *state.View, group string, among map[state.TopicIDPartition]*partition) map[*partition]id.Offset {
	found := map[*partition]id.Offset{}
	add := func(topic id.TopicID, n int32, offset id.Offset) {
		if p := among[state.TopicIDPartition{Topic: topic, Partition: n}]; p != nil {
			found[p] = offset
		}
	}
	v.Offsets(group, func(topic string, o *state.Offset) bool {
		if t, ok := v.Topic(topic); ok {
			add(t.ID, o.Partition, o.Offset)
		}
		return true
	})
	v.SharePartitions(group, func(s *state.SharePartition) bool {
		add(s.Topic, s.Partition, s.Start)
		return true
	})
	return found
}
