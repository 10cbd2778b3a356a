package zookeeper

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/groupcoord/internal/sticky"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// In a group with member views, a member's target is the set of partitions that the coordinator wants it to
// read. This file computes the targets, and reconciler.go moves the partitions.
//
// A reconcilingMember is a member during one such computation: its field Target is the next target, and its field
// was is the published member view. mode.streams has each member's number of streams (consumer threads) per topic,
// and reconciler.planned has those numbers as of the last computation. gen.row is the published generation, which
// stores the member views.

// currentKafkaSide summarizes what the targets depend on in the group's Kafka-protocol members. epoch is their
// generation.
func (rc *reconciler) currentKafkaSide() (side state.KafkaSide, epoch int32) {
	kafkaGroup, ok := rc.View.Group(rc.name)
	switch {
	case !ok || len(kafkaGroup.Members) == 0:
		return state.KafkaSide{}, 0
	case kafkaGroup.Consumer:
		side.Digest = fmt.Sprint(rc.readersDigest(rc.name))
	default:
		side.Digest = fmt.Sprint("classic generation ", kafkaGroup.Generation)
	}
	side.DecidesAssignor = rc.mode.followsKafka
	return side, kafkaGroup.Generation
}

// retarget sets the members' targets. It first drops the topics that a member no longer reads, and runs the
// assignor only if that is not enough. kafkaSide is the result of currentKafkaSide.
func (rc *reconciler) retarget(members []*reconcilingMember, kafkaSide state.KafkaSide) {
	for _, m := range members {
		streams := rc.mode.streams[m.id]
		m.Target = subset(m.Target, func(p state.TopicIDPartition) bool { return streams[rc.topicName(p.Topic)] > 0 })
	}
	untargeted, sameDemand := rc.surveyTargets(members)
	targetsStillFit := sameDemand && untargeted == 0
	hasKafkaMembers := kafkaSide != state.KafkaSide{} // they get their targets from the same run of the assignor
	if targetsStillFit && !hasKafkaMembers {
		return
	}
	input := sticky.Consumers{
		Members:     rc.mode.subscribers(),
		Partitions:  rc.live.partitions(),
		MayUseRange: rc.mode.assignors.Has(predict.Range),
	}
	for i, m := range members {
		input.Members[i].Target = m.Target
		input.Members[i].Holds = m.owned
	}
	for i, target := range rc.assignor.Assign(rc.name, input) {
		members[i].Target = target
	}
}

// surveyTargets reports whether no consumer newly wants a share and, if so, counts the partitions without a
// target. The targets may be uneven, after the deletion of a topic or as the members' own assignor left them.
// Evening them out would interrupt members at a time when Kafka does not.
func (rc *reconciler) surveyTargets(members []*reconcilingMember) (untargeted int, sameDemand bool) {
	if rc.assignorChanges() {
		return 0, false
	}
	// Members with equal subscriptions share their maps, so each pair of maps is compared once.
	type change struct {
		before, now uintptr
		known       bool
	}
	compared := map[change]bool{}
	subscribed := map[string]bool{}
	for _, m := range members {
		if m.joining {
			return 0, false
		}
		for _, t := range m.Target {
			untargeted -= len(t.Partitions)
		}
		now := rc.mode.streams[m.id]
		before, known := rc.planned[m.id]
		key := change{identity(before), identity(now), known}
		if compared[key] {
			continue
		}
		compared[key] = true
		for name := range now {
			if known && before[name] == 0 { // its ACLs have changed
				return 0, false
			}
			subscribed[name] = true
		}
	}
	for name := range subscribed {
		if t, exists := rc.View.Topic(name); exists {
			untargeted += int(t.Partitions)
		}
	}
	return untargeted, true
}

// assignorChanges reports whether the current targets may not be those of the group's assignor.
func (rc *reconciler) assignorChanges() bool {
	stopsFollowingKafka := rc.gen.row.KafkaSide().DecidesAssignor && !rc.mode.followsKafka
	switch {
	case rc.gen.disputed:
		return true // the members' claims stem from different assignors
	case rc.mode.isBlocked():
		return true // a slow member still owns what it had in an earlier generation
	case stopsFollowingKafka && decided(rc.mode.assignors):
		return true // the consumers' own assignor takes over
	}
	return rc.gen.row.HasMemberViews() && rc.mode.assignors != predict.AssignorsOf(rc.gen.row)
}

// identity is equal for members with equal subscriptions, which share one map.
func identity(streams map[string]int) uintptr { return reflect.ValueOf(streams).Pointer() }

// previousTargets maps partitions to the consumer that was to read them, which may have left.
func previousTargets(row *state.ZooKeeperGroup, members []*reconcilingMember) map[state.TopicIDPartition]string {
	targets := map[state.TopicIDPartition]string{}
	if row.HasMemberViews() {
		for _, m := range row.Members {
			m.MemberView.Target.Each(func(p state.TopicIDPartition, _ int32) { targets[p] = m.ID })
		}
	}
	for _, m := range members {
		m.was.Target.Each(func(p state.TopicIDPartition, _ int32) { targets[p] = m.id })
	}
	return targets
}

// moves returns the changes of targets for the group's history, with one entry per pair of members. morePairs
// counts those that do not fit.
func (rc *reconciler) moves(members []*reconcilingMember) (moves []*statepb.Move, morePairs int32) {
	const maxPairs, maxNamed = 10, 8
	before := previousTargets(rc.gen.row, members)
	after := map[state.TopicIDPartition]string{}
	for _, m := range members {
		m.Target.Each(func(p state.TopicIDPartition, _ int32) { after[p] = m.id })
	}
	type pair struct{ from, to string }
	moved := map[pair][]string{}
	for _, name := range rc.live.want.topics {
		t, exists := rc.View.Topic(name)
		for n := int32(0); exists && n < t.Partitions; n++ {
			p := state.TopicIDPartition{Topic: t.ID, Partition: n}
			if before[p] != after[p] {
				key := pair{state.Clip(before[p]), state.Clip(after[p])}
				moved[key] = append(moved[key], fmt.Sprintf("%s-%d", name, n))
			}
		}
	}
	pairs := slices.SortedFunc(maps.Keys(moved), func(a, b pair) int {
		return cmp.Or(compareEmptyLast(a.from, b.from), compareEmptyLast(a.to, b.to))
	})
	// Whoever may describe the group must not learn which topics a filter matches.
	hidesTopics := rc.cfg.Sees != nil && rc.live.want.hasFilter
	for _, key := range pairs[:min(len(pairs), maxPairs)] {
		partitions := strings.Join(moved[key], ", ")
		if hidesTopics || len(moved[key]) > maxNamed {
			partitions = fmt.Sprintf("%d of the partitions", len(moved[key]))
		}
		moves = append(moves, &statepb.Move{Partitions: partitions, From: key.from, To: key.to})
	}
	return moves, int32(len(pairs) - len(moves))
}

func compareEmptyLast(a, b string) int {
	if a == "" || b == "" {
		return cmp.Compare(b, a)
	}
	return cmp.Compare(a, b)
}
