package admin

import (
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file computes the series of each group and partition for PartitionMetrics. A groupFamily is one metric name,
// and a groupSink is the function that writes its series (groupstream.go). A position is a group's next offset in
// one partition. View.Positions yields a group's ordinary ones. If a setting separates its ZooKeeper-based consumers
// (the ZooKeeper side) from its Kafka-protocol members (the Kafka side), View.SeparatePositions yields the former's.

// The families whose number of series grows with the number of groups.
var (
	familyMembers = newGroupFamily("kafka_consumergroup_members",
		"Members of a group, including ZooKeeper-based consumers unless its sides are separate. "+
			"Exported by the controller.", "consumergroup")
	familyOffsetSum = newGroupFamily("kafka_consumergroup_current_offset_sum",
		"Committed offsets of a group summed over a topic's partitions. Exported by the controller.",
		"consumergroup", "topic")
	familyLagSum = newGroupFamily("kafka_consumergroup_lag_sum",
		"kafka_consumergroup_lag summed over a topic's partitions; absent while a leader is unreachable. "+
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
		"Offsets between a group's committed offset and the high watermark, including deleted ones. For a group with separate sides, "+
			"it is the Kafka side's if that has members or offsets, and otherwise the ZooKeeper side's. Exported by the partition leader.",
		"consumergroup", "topic", "partition")
	familyZKLag = newGroupFamily("kafka_consumergroupzookeeper_lag_zookeeper",
		"Lag of a group whose offset was committed through ZooKeeper, also on a separate ZooKeeper side. "+
			"Exported by the partition leader.",
		"consumergroup", "topic", "partition")
	familyOmitted = newGroupFamily("barnabas_partition_metrics_omitted_groups",
		"Groups whose per-partition series this scrape omits to bound its size. Their sums per topic are complete. "+
			"Exported by the controller.")
)

// positionsOf calls fn for some of a group's positions.
type positionsOf func(group string, fn func(state.Position))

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
	family(familyCommitted, s.exported, s.committed)
	family(familyLag, s.exported, s.lag)
	family(familyZKLag, s.view.Positions, s.zooKeeperLag)
	family(familyZKLag, s.view.SeparatePositions, s.lag)
}

// exported yields the positions of kafka_exporter's series: see topicSum.isExported.
func (s *groupPositions) exported(group string, fn func(state.Position)) {
	s.view.Positions(group, fn)
	if !hasKafkaSide(s.view, group) {
		s.view.SeparatePositions(group, fn)
	}
}

// committed, lag and zooKeeperLag return the value of a series, and whether this node exports it.
func (s *groupPositions) committed(_ string, p state.Position) (int64, bool) {
	_, leads := s.logs[p.TopicPartition]
	return int64(p.At), leads || s.controls && !hasLeader(s.view, p.Topic, p.Partition)
}

func (s *groupPositions) lag(_ string, p state.Position) (int64, bool) {
	marks, leads := s.logs[p.TopicPartition]
	at := lag.Position{Committed: p.At, Done: p.Done, Start: marks.Start, End: marks.HighWatermark}
	return at.Lag().SinceCommit(), leads
}

func (s *groupPositions) zooKeeperLag(group string, p state.Position) (int64, bool) {
	records, leads := s.lag(group, p)
	if !leads {
		return 0, false
	}
	o, ok := s.view.Offset(group, p.Topic, p.Partition)
	return records, ok && o.Origin == state.FromZnode
}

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
		recent = v.OffsetAgeMs(o) < groupcoord.RecentCommit.Milliseconds()
		return !recent
	})
	v.SeparateOffsets(group, func(_ string, o *state.Offset) {
		recent = recent || v.OffsetAgeMs(o) < groupcoord.RecentCommit.Milliseconds()
	})
	return recent
}
