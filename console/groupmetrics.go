package console

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// StateMetrics collects a groupSums, and PartitionMetrics a groupPositions. Their series go to a groupSink,
// usually after the collection (groupstream.go). A position is a group's next offset in one partition.
// View.Positions yields a group's ordinary ones, and View.SeparatePositions those of a separate ZooKeeper
// side.

// The families whose number of series grows with the number of groups.
var (
	familyMembers = newGroupFamily("kafka_consumergroup_members",
		"Members of a group, including ZooKeeper-based consumers unless its sides are separate. "+
			"Exported by the controller.", "consumergroup")
	familyOffsetSum = newGroupFamily("kafka_consumergroup_current_offset_sum",
		"Committed offsets of a group summed over a topic's partitions. Exported by the controller.",
		"consumergroup", "topic")
	familyLagSum = newGroupFamily("kafka_consumergroup_lag_sum",
		"Lag of a group summed over a topic's partitions; absent while a leader is unreachable. "+
			"Exported by the controller.",
		"consumergroup", "topic")
	familyZKSum = newGroupFamily("barnabas_group_zookeeper_offset_sum",
		"Like kafka_consumergroup_current_offset_sum, for the ZooKeeper side of a group with separate sides. "+
			"Exported by the controller.",
		"consumergroup", "topic")
	familyZKLagSum = newGroupFamily("barnabas_group_zookeeper_lag_sum",
		"Like kafka_consumergroup_lag_sum, for the ZooKeeper side of a group with separate sides. "+
			"Exported by the controller.",
		"consumergroup", "topic")
	familyCommitted = newGroupFamily("kafka_consumergroup_current_offset",
		"Committed offset of a group. Exported by the partition leader, or by the controller if there is none.",
		"consumergroup", "topic", "partition")
	familyLag = newGroupFamily("kafka_consumergroup_lag",
		"Records between a group's committed offset and the high watermark. Exported by the partition leader.",
		"consumergroup", "topic", "partition")
	familyZKLag = newGroupFamily("kafka_consumergroupzookeeper_lag_zookeeper",
		"Lag of a group whose offset was committed through ZooKeeper, also on a separate ZooKeeper side. "+
			"Exported by the partition leader.",
		"consumergroup", "topic", "partition")
	familyOmitted = newGroupFamily("barnabas_partition_metrics_omitted_groups",
		"Groups whose per-partition series this scrape omits to bound its size. Their sums per topic are complete. "+
			"Exported by the controller.")
)

// groupSums is the input of the series per group and topic.
type groupSums struct {
	view *state.View
	ends map[id.TopicPartition]id.Offset // high watermarks, -1 if unknown
}

// groupSums looks up the high watermarks of the partitions for which any group has an offset.
func (m StateMetrics) groupSums(v *state.View) *groupSums {
	s := &groupSums{v, map[id.TopicPartition]id.Offset{}}
	if m.Ends == nil {
		return s
	}
	for g := range v.Groups {
		unknown := func(p state.Position) { s.ends[p.TopicPartition] = -1 }
		v.Positions(g.Name, unknown)
		v.SeparatePositions(g.Name, unknown)
	}
	maps.DeleteFunc(s.ends, func(tp id.TopicPartition, _ id.Offset) bool {
		_, exists := v.Partition(tp.Topic, tp.Partition) // offsets can outlive their partition
		return !exists
	})
	of := slices.Collect(maps.Keys(s.ends))
	for i, end := range m.Ends(context.Background(), of) {
		s.ends[of[i]] = end
	}
	return s
}

// emit omits a topic's lag if any partition's is unknown, because a partial sum would look as if the
// group had caught up.
func (s *groupSums) emit(out groupSink) {
	for g := range s.view.Groups {
		members := len(g.Members)
		s.view.Members(g.Name, func(string, *state.Znode) bool { members++; return true })
		out(familyMembers, float64(members), groupLabels{nameLabel(g.Name)})
	}
	s.eachTopic(s.view.Positions, func(t topicSum) { out(familyOffsetSum, t.offsets, groupLabels{t.group, t.topic}) })
	s.eachTopic(s.view.SeparatePositions, func(t topicSum) { out(familyZKSum, t.offsets, groupLabels{t.group, t.topic}) })
	lags := func(f *groupFamily, positions positionsOf) {
		s.eachTopic(positions, func(t topicSum) {
			if t.exists && !t.lagUnknown {
				out(f, float64(t.lag), groupLabels{t.group, t.topic})
			}
		})
	}
	lags(familyLagSum, s.view.Positions)
	lags(familyZKLagSum, s.view.SeparatePositions)
}

// positionsOf is View.Positions or View.SeparatePositions.
type positionsOf func(group string, fn func(state.Position))

// topicSum adds up a group's positions in one topic.
type topicSum struct {
	group, topic string
	offsets      float64
	lag          int64
	exists       bool // one of the partitions is in groupSums.ends
	lagUnknown   bool // one of them has no known high watermark
}

func (s *groupSums) eachTopic(positions positionsOf, fn func(topicSum)) {
	var sums []topicSum
	for g := range s.view.Groups {
		sums = sums[:0]
		label := nameLabel(g.Name)
		positions(g.Name, func(p state.Position) { // a topic's positions are adjacent
			if len(sums) == 0 || sums[len(sums)-1].topic != p.Topic {
				sums = append(sums, topicSum{group: label, topic: p.Topic})
			}
			t := &sums[len(sums)-1]
			t.offsets += float64(p.At)
			if end, ok := s.ends[p.TopicPartition]; ok {
				t.lag += p.Behind(end)
				t.exists = true
				t.lagUnknown = t.lagUnknown || end < 0
			}
		})
		for _, t := range sums {
			fn(t)
		}
	}
}

// groupPositions is the input of the series per group and partition.
type groupPositions struct {
	view     *state.View
	logs     map[id.TopicPartition]LogMarks // of the partitions that this node leads
	controls bool                           // this node is the controller
}

// emit covers up to maxOffsets offsets of the whole cluster.
func (s *groupPositions) emit(out groupSink, maxOffsets int) {
	groups, omitted := detailedGroups(s.view, maxOffsets)
	if s.controls {
		out(familyOmitted, float64(omitted), groupLabels{})
	}
	family := func(f *groupFamily, positions positionsOf, valueOf func(group string, p state.Position) (int64, bool)) {
		for _, g := range groups {
			label := nameLabel(g)
			positions(g, func(p state.Position) {
				if value, ok := valueOf(g, p); ok {
					out(f, float64(value), groupLabels{label, p.Topic, strconv.Itoa(int(p.Partition))})
				}
			})
		}
	}
	family(familyCommitted, s.view.Positions, s.committed)
	family(familyLag, s.view.Positions, s.lag)
	family(familyZKLag, s.view.Positions, s.zooKeeperLag)
	family(familyZKLag, s.view.SeparatePositions, s.lag)
}

// committed, lag and zooKeeperLag return the value of a series, and whether this node exports it.
func (s *groupPositions) committed(_ string, p state.Position) (int64, bool) {
	_, leads := s.logs[p.TopicPartition]
	return int64(p.At), leads || s.controls && !hasLeader(s.view, p.Topic, p.Partition)
}

func (s *groupPositions) lag(_ string, p state.Position) (int64, bool) {
	marks, leads := s.logs[p.TopicPartition]
	return p.Behind(marks.HighWatermark), leads
}

func (s *groupPositions) zooKeeperLag(group string, p state.Position) (int64, bool) {
	lag, leads := s.lag(group, p)
	if !leads {
		return 0, false
	}
	o, ok := s.view.Offset(group, p.Topic, p.Partition)
	return lag, ok && o.Origin == state.FromZnode
}

// recentCommit is how long after a commit a group without members counts as in use.
const recentCommit = 10 * time.Minute

// detailedGroups selects whole groups with at most maxOffsets offsets in total, so that abandoned groups
// do not displace those in use. It depends only on the metadata, so all nodes select the same groups.
func detailedGroups(v *state.View, maxOffsets int) (selected []string, omitted int) {
	var withMembers, committing, idle []string
	for g := range v.Groups {
		switch {
		case v.GroupActive(g.Name):
			withMembers = append(withMembers, g.Name)
		case committedRecently(v, g.Name):
			committing = append(committing, g.Name)
		case abandoned(v, g):
			omitted++
		default:
			idle = append(idle, g.Name)
		}
	}
	for _, g := range slices.Concat(withMembers, committing, idle) {
		offsets := 0
		count := func(state.Position) { offsets++ }
		v.Positions(g, count)
		v.SeparatePositions(g, count)
		if offsets > maxOffsets {
			omitted++
			continue
		}
		selected = append(selected, g)
		maxOffsets -= offsets
	}
	return selected, omitted
}

// abandonedAfter is how long a group must have been unused at its import to get no series per partition.
const abandonedAfter = 30 * 24 * time.Hour

// abandoned reports whether a group was imported from Kafka long after its last use, and is still unused.
func abandoned(v *state.View, g *state.Group) bool {
	// EmptySinceMs is negative for a group that was last used before its import.
	return g.EmptySinceMs <= -abandonedAfter.Milliseconds() && v.GroupIdle(g.Name, v.ClockMs()+abandonedAfter.Milliseconds())
}

func committedRecently(v *state.View, group string) (recent bool) {
	v.Offsets(group, func(_ string, o *state.Offset) bool {
		recent = v.OffsetAgeMs(o) < recentCommit.Milliseconds()
		return !recent
	})
	v.SeparateOffsets(group, func(_ string, o *state.Offset) {
		recent = recent || v.OffsetAgeMs(o) < recentCommit.Milliseconds()
	})
	return recent
}
