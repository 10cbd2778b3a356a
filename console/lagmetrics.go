package console

import (
	"context"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The families of the lag as the commands and pages show it. Those with kafka_exporter's names keep its meaning.
var (
	familyRecords = newSideFamily("barnabas_group_lag_records",
		"Lag of a group in a topic, as `group describe` shows it: the records that exist and that it has yet to commit. "+
			"It omits the partitions that the group is not known to read, and is absent while a leader is unreachable. "+
			"Exported by the controller.")
	familyWithoutCommit = newSideFamily("barnabas_group_lag_without_commit_records",
		"The part of barnabas_group_lag_records in partitions without a committed offset; absent if 0. Exported by the controller.")
	familyDeleted = newSideFamily("barnabas_group_lag_deleted_records",
		"Records between a group's committed offsets and the log starts, which barnabas_group_lag_records omits; absent if 0. "+
			"Exported by the controller.")
	familyPastEnd = newSideFamily("barnabas_group_partitions_past_end",
		"Partitions whose committed offset is past the end of the log, which barnabas_group_lag_records omits; absent if 0. "+
			"Exported by the controller.")
	familySeconds = newSideFamily("barnabas_group_lag_seconds",
		"Time since the oldest record of a group's lag arrived, among the topic's partitions that this node leads. "+
			"It does not depend on records' timestamps.")
	familyLowerBound = newSideFamily("barnabas_group_lag_seconds_is_lower_bound",
		"1 if barnabas_group_lag_seconds may be too low, because a record arrived before this node had started or was in sync; "+
			"otherwise absent.")
	familySkipped = newSideFamily("barnabas_group_skipped_records_total",
		"Records that retention or a trim deleted before a group read them, and those that auto.offset.reset then jumped over, "+
			"in the partitions led by this node.")
)

func newSideFamily(name, help string) *groupFamily {
	return newGroupFamily(name, help, "consumergroup", "topic", "side")
}

// groupSums is the input of the series per group and topic.
type groupSums struct {
	view    *state.View // nil unless this node is the controller
	topics  []topicSum
	timings []groupcoord.LagTiming
}

// topicSum adds up the positions of a group's side in one topic.
type topicSum struct {
	labels  groupLabels
	kind    groupcoord.SideKind
	lag     lag.Total
	exists  bool // one of its partitions does
	offsets float64
	// hasOffsets means that one of the partitions has a commit, and isMeasured that the lag of each such
	// partition is known, and one of them exists.
	hasOffsets, isMeasured bool
	// isExported means that it goes into kafka_exporter's series, which have no label for the side. A separate
	// ZooKeeper side does unless the Kafka side has offsets in the topic.
	isExported bool
}

// groupSums measures all groups. Only the controller sums up their lag.
func (m StateMetrics) groupSums(v *state.View, controls bool) *groupSums {
	s := &groupSums{}
	if m.Timings != nil {
		s.timings = m.Timings()
	}
	if !controls {
		return s
	}
	s.view = v
	walker := groupcoord.LagWalker{View: v}
	if m.Logs != nil {
		var names []string
		for g := range v.Groups {
			names = append(names, g.Name)
		}
		walker.Logs = m.Logs(context.Background(), v, names)
	}
	for g := range v.Groups {
		label := nameLabel(g.Name)
		for _, side := range walker.Sides(g) {
			for topic, partitions := range side.EachTopic {
				t := sumOf(partitions)
				t.labels, t.kind = groupLabels{label, topic, string(side.Kind)}, side.Kind
				t.isExported = side.Kind != groupcoord.ZooKeeperSide || !hasKafkaOffsets(v, g.Name, topic)
				s.topics = append(s.topics, t)
			}
		}
	}
	return s
}

func sumOf(partitions []groupcoord.LagPartition) (t topicSum) {
	measured, unmeasured := 0, 0
	for i := range partitions {
		p := &partitions[i]
		t.lag.Add(p.Lag())
		t.exists = t.exists || !p.Gone
		if p.Committed < 0 {
			continue
		}
		t.offsets, t.hasOffsets = t.offsets+float64(p.Committed), true
		switch {
		case p.Gone:
		case p.IsMeasured():
			measured++
		default:
			unmeasured++
		}
	}
	t.isMeasured = measured > 0 && unmeasured == 0
	return t
}

func hasKafkaOffsets(v *state.View, group, topic string) (has bool) {
	v.TopicOffsets(group, topic, func(o *state.Offset) bool { has = o.Offset >= 0; return !has })
	return has
}

func (s *groupSums) emit(out groupSink) {
	if s.view != nil {
		s.emitSums(out)
	}
	timings := func(f *groupFamily, valueOf func(*groupcoord.LagTiming) (float64, bool)) {
		for i := range s.timings {
			t := &s.timings[i]
			if value, ok := valueOf(t); ok {
				out(f, value, groupLabels{nameLabel(t.Group), t.Topic, string(t.Kind)})
			}
		}
	}
	timings(familySeconds, func(t *groupcoord.LagTiming) (float64, bool) { return t.Seconds, t.Seconds >= 0 })
	timings(familyLowerBound, func(t *groupcoord.LagTiming) (float64, bool) { return 1, t.IsLowerBound })
	timings(familySkipped, func(t *groupcoord.LagTiming) (float64, bool) { return float64(t.Skipped), true })
}

// emitSums omits a topic's lag if any partition's is unknown, because a partial sum would look as if the group had
// caught up.
func (s *groupSums) emitSums(out groupSink) {
	for g := range s.view.Groups {
		members := len(g.Members)
		s.view.Members(g.Name, func(string, *state.Znode) bool { members++; return true })
		out(familyMembers, float64(members), groupLabels{nameLabel(g.Name)})
	}
	family := func(f *groupFamily, valueOf func(*topicSum) (float64, bool)) {
		for i := range s.topics {
			if value, ok := valueOf(&s.topics[i]); ok {
				out(f, value, s.topics[i].labels)
			}
		}
	}
	isZooKeeper := func(t *topicSum) bool { return t.kind == groupcoord.ZooKeeperSide }
	family(familyOffsetSum, func(t *topicSum) (float64, bool) { return t.offsets, t.hasOffsets && t.isExported })
	family(familyZKSum, func(t *topicSum) (float64, bool) { return t.offsets, t.hasOffsets && isZooKeeper(t) })
	family(familyLagSum, func(t *topicSum) (float64, bool) { return float64(t.lag.SinceCommit()), t.isMeasured && t.isExported })
	family(familyZKLagSum, func(t *topicSum) (float64, bool) { return float64(t.lag.SinceCommit()), t.isMeasured && isZooKeeper(t) })
	family(familyRecords, func(t *topicSum) (float64, bool) { return float64(t.lag.Records), t.exists && t.lag.Unmeasured == 0 })
	family(familyWithoutCommit, func(t *topicSum) (float64, bool) { return float64(t.lag.WithoutCommit), t.lag.WithoutCommit > 0 })
	family(familyDeleted, func(t *topicSum) (float64, bool) { return float64(t.lag.Deleted), t.lag.Deleted > 0 })
	family(familyPastEnd, func(t *topicSum) (float64, bool) { return float64(t.lag.PastEnd), t.lag.PastEnd > 0 })
}
