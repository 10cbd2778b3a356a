package admin

import (
	"context"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file computes the lag series of each group and topic for StateMetrics. A family (groupFamily) is one metric
// name, and a groupSink receives its series. A position is a group's progress in one partition. A group's sides
// are its ZooKeeper-based and its Kafka-protocol members, which count as one side unless a setting separates them.
// A side is running if it has members or has committed recently.

// The families of the lag as the commands and pages show it. Those with kafka_exporter's names keep its meaning.
var (
	familyRecords = newSideFamily("barnabas_group_lag_records",
		"Lag of a group, as `group describe` shows it: the records that exist and that it has yet to commit. "+
			"The topics in which a running group lags have their own series, and the others share one with an empty topic. "+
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
		"Time since the oldest record of a group's lag arrived, among the partitions that this node leads. "+
			"The topics in which a running group lags have their own series, and the others share one with an empty topic. "+
			"It does not depend on records' timestamps.")
	familyLowerBound = newSideFamily("barnabas_group_lag_seconds_is_lower_bound",
		"1 if barnabas_group_lag_seconds may be too low, because a record arrived before this node had started or was in sync; "+
			"otherwise absent.")
	familySkipped = newSideFamily("barnabas_group_skipped_records_total",
		"Records that retention or a trim deleted before a group read them, and those that auto.offset.reset then jumped over, "+
			"in the partitions led by this node; absent if 0.")
)

func newSideFamily(name, help string) *groupFamily {
	return newGroupFamily(name, help, "consumergroup", "topic", "side")
}

// groupSums is the input of the series per group and topic.
type groupSums struct {
	view    *state.View  // nil unless this node is the controller
	topics  [][]topicSum // by side, because one growing slice would be copied again and again
	lags    []sideLag
	timings []groupcoord.LagTiming
}

// sideLag is a side's lag in a topic, or in all those without a sideLag of their own if the label is empty.
type sideLag struct {
	labels groupLabels
	lag.Total
	isPartial bool // some partition of the side was not measured
}

// topicSum adds up the positions of a group's side in one topic.
type topicSum struct {
	labels  groupLabels
	kind    groupcoord.SideKind
	lag     int64 // lag.Total.SinceCommit
	offsets float64
	// hasOffsets means that one of the partitions has a commit, and isMeasured that the lag of each such
	// partition is known, and one of them exists.
	hasOffsets, isMeasured bool
	// isExported means that it goes into kafka_exporter's series, which have no label for the side. A separate
	// ZooKeeper side does unless the Kafka side has members or offsets.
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
		for _, side := range walker.Sides(g) {
			s.addSide(&side)
		}
	}
	return s
}

// addSide gives a topic a sideLag only if a running side lags in it, so that their number does not follow the number
// of stored offsets.
func (s *groupSums) addSide(side *groupcoord.LagSide) {
	if len(side.Partitions) == 0 {
		return
	}
	label, isRunning := nameLabel(side.Group.Name), side.IsRunning(s.view)
	isExported := side.Kind != groupcoord.ZooKeeperSide || !hasKafkaSide(s.view, side.Group.Name)
	first, rest := len(s.lags), sideLag{labels: groupLabels{label, "", string(side.Kind)}}
	count := 0
	for range side.EachTopic {
		count++
	}
	topics := make([]topicSum, 0, count)
	for topic, partitions := range side.EachTopic {
		t, total := sumOf(partitions)
		t.labels, t.kind, t.isExported = groupLabels{label, topic, string(side.Kind)}, side.Kind, isExported
		topics = append(topics, t)
		rest.isPartial = rest.isPartial || total.Unmeasured > 0
		if isRunning && total.Records > 0 {
			s.lags = append(s.lags, sideLag{labels: t.labels, Total: total})
		} else {
			rest.Add(total)
		}
	}
	s.topics, s.lags = append(s.topics, topics), append(s.lags, rest)
	for i := first; i < len(s.lags); i++ {
		s.lags[i].isPartial = rest.isPartial
	}
}

func sumOf(partitions []groupcoord.LagPartition) (t topicSum, total lag.Total) {
	measured, unmeasured := 0, 0
	for i := range partitions {
		p := &partitions[i]
		total.Add(p.Lag())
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
	t.lag, t.isMeasured = total.SinceCommit(), measured > 0 && unmeasured == 0
	return t, total
}

// hasKafkaSide reports whether a group with separate sides has Kafka-protocol members or their offsets.
func hasKafkaSide(v *state.View, group string) bool {
	g, exists := v.Group(group)
	hasMembers := exists && len(g.Members) > 0
	return hasMembers || v.HasOffsets(group)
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
	timings(familySkipped, func(t *groupcoord.LagTiming) (float64, bool) { return float64(t.Skipped), t.Skipped > 0 })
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
		for _, topics := range s.topics {
			for i := range topics {
				if value, ok := valueOf(&topics[i]); ok {
					out(f, value, topics[i].labels)
				}
			}
		}
	}
	isZooKeeper := func(t *topicSum) bool { return t.kind == groupcoord.ZooKeeperSide }
	family(familyOffsetSum, func(t *topicSum) (float64, bool) { return t.offsets, t.hasOffsets && t.isExported })
	family(familyZKSum, func(t *topicSum) (float64, bool) { return t.offsets, t.hasOffsets && isZooKeeper(t) })
	family(familyLagSum, func(t *topicSum) (float64, bool) { return float64(t.lag), t.isMeasured && t.isExported })
	family(familyZKLagSum, func(t *topicSum) (float64, bool) { return float64(t.lag), t.isMeasured && isZooKeeper(t) })
	lags := func(f *groupFamily, valueOf func(*sideLag) (int64, bool)) {
		for i := range s.lags {
			if value, ok := valueOf(&s.lags[i]); ok {
				out(f, float64(value), s.lags[i].labels)
			}
		}
	}
	lags(familyRecords, func(l *sideLag) (int64, bool) { return l.Records, !l.isPartial })
	lags(familyWithoutCommit, func(l *sideLag) (int64, bool) { return l.WithoutCommit, l.WithoutCommit > 0 })
	lags(familyDeleted, func(l *sideLag) (int64, bool) { return l.Deleted, l.Deleted > 0 })
	lags(familyPastEnd, func(l *sideLag) (int64, bool) { return int64(l.PastEnd), l.PastEnd > 0 })
}
