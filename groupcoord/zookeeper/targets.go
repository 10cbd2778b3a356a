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
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// kafkaDigest summarizes what the targets depend on in the group's Kafka-protocol members.
func (vs *views) kafkaDigest() string {
	head, ok := vs.View.Group(vs.name)
	switch {
	case !ok || len(head.Members) == 0:
		return ""
	case !head.Consumer:
		return fmt.Sprint("classic generation ", head.Generation)
	}
	return fmt.Sprint(vs.readersDigest(vs.name), vs.kafkaWantsRange())
}

// kafkaWantsRange reports whether a Kafka-protocol member needs the same partition numbers of all topics
// in what the targets leave.
func (vs *views) kafkaWantsRange() bool {
	head, ok := vs.View.Group(vs.name)
	return ok && head.Consumer && slices.ContainsFunc(head.Members, (*state.Member).WantsRange)
}

// retarget sets the members' targets. What they leave belongs to the Kafka-protocol members.
func (vs *views) retarget(members []*viewMember, kafkaSide string) {
	for _, m := range members {
		m.Target = filter(m.Target, func(p state.TopicIDPartition) bool { return vs.mode.streams[m.id][vs.topicName(p.Topic)] > 0 })
	}
	untargeted, sameDemand := vs.surveyTargets(members)
	if kafkaSide == "" && sameDemand && untargeted == 0 {
		return
	}
	input, partitions, readers := vs.mode.subscribers(), vs.live.partitions(), vs.readers(vs.name)
	kafka := vs.kafkaMembers(members, input, readers)
	for i, m := range members {
		input[i].Target, input[i].Holds = m.Target, m.owned
	}
	// A classic group's leader assigns its topics until the coordinator has taken that over.
	maps.DeleteFunc(partitions, func(topic id.TopicID, _ []int32) bool {
		return vs.View.Holding(vs.name, vs.topicName(topic), 0).ByLeader
	})
	assign := sticky.Assign
	if sameDemand && vs.keepsTopics() { // members have left, or nothing has changed
		switch sideIsStored := vs.View.Level() >= state.GroupFactsLevel; {
		case kafkaSide == "", sideIsStored && kafkaSide == vs.gen.row.KafkaSide:
			assign = sticky.Extend
		case sideIsStored && hasFewer(readers, vs.plannedReaders):
			assign, kafka.Target = sticky.Extend, kafka.Holds
		}
	}
	targets := assign(append(input, kafka), partitions, vs.mode.assignors&onlyRange != 0 || vs.kafkaWantsRange())
	for i, m := range members {
		m.Target = targets[i]
	}
}

// keepsTopics reports whether the published views were made for all wanted topics, as they are now.
func (vs *views) keepsTopics() bool {
	return vs.gen.row.HasViews() && !slices.ContainsFunc(vs.live.want.topics, func(name string) bool {
		shown, _ := vs.gen.row.Topic(name)
		t, exists := vs.View.Topic(name)
		return exists && !vs.live.want.isHidden(name) && (t.ID != shown.ID || t.Partitions != shown.Partitions)
	})
}

// hasFewer reports whether some topic has lost readers, and none has gained any.
func hasFewer(readers, before map[string]int) bool {
	for topic, n := range readers {
		if n > before[topic] {
			return false
		}
	}
	return !maps.Equal(readers, before)
}

// surveyTargets reports whether no consumer newly wants a share and, if so, counts the partitions without a
// target. The targets may be uneven, after the deletion of a topic or as the members' own assignor left them.
// Evening them out would interrupt members at a time when Kafka does not.
func (vs *views) surveyTargets(members []*viewMember) (untargeted int, sameDemand bool) {
	if vs.gen.disputed || vs.gen.row.HasViews() && vs.mode.assignors != predict.AssignorsOf(vs.gen.row) {
		return 0, false
	}
	type change struct {
		before, now uintptr
		known       bool
	}
	compared, subscribed := map[change]bool{}, map[string]bool{}
	for _, m := range members {
		if m.joining {
			return 0, false
		}
		for _, t := range m.Target {
			untargeted -= len(t.Partitions)
		}
		now := vs.mode.streams[m.id]
		before, known := vs.planned[m.id]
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
		if t, exists := vs.View.Topic(name); exists {
			untargeted += int(t.Partitions)
		}
	}
	return untargeted, true
}

// identity is equal for members with equal subscriptions, which share one map.
func identity(streams map[string]int) uintptr { return reflect.ValueOf(streams).Pointer() }

// kafkaMembers returns one assignor member that stands for all Kafka-protocol members. Each of them
// counts as the consumers' average number of streams.
func (vs *views) kafkaMembers(members []*viewMember, consumers []sticky.Member, readers map[string]int) sticky.Member {
	kafka := sticky.Member{Streams: map[id.TopicID]int{}}
	if len(readers) == 0 {
		return kafka
	}
	targeted := previousTargets(vs.gen.row, members)
	var rest state.PartitionSetBuilder
	for topic, partitions := range vs.live.partitions() {
		streams, subscribers := 0, 0
		for _, m := range consumers {
			streams += m.Streams[topic]
			subscribers += min(1, m.Streams[topic])
		}
		n := readers[vs.topicName(topic)]
		if n == 0 || subscribers == 0 {
			continue
		}
		kafka.Streams[topic] = (n*streams + subscribers/2) / subscribers
		rest.Add(topic, slices.DeleteFunc(partitions, func(n int32) bool {
			return targeted[state.TopicIDPartition{Topic: topic, Partition: n}] != ""
		})...)
	}
	kafka.Target = rest.Set()
	if head, ok := vs.View.Group(vs.name); ok {
		kafka.Holds = filter(kafka.Target, func(p state.TopicIDPartition) bool { return head.Holder(p.Topic, p.Partition) != nil })
	}
	return kafka
}

// previousTargets maps partitions to the consumer that was to read them, which may have left.
func previousTargets(row *state.Legacy, members []*viewMember) map[state.TopicIDPartition]string {
	targets := map[state.TopicIDPartition]string{}
	if row.HasViews() {
		for _, m := range row.Members {
			m.View.Target.Each(func(p state.TopicIDPartition, _ int32) { targets[p] = m.ID })
		}
	}
	for _, m := range members {
		m.was.Target.Each(func(p state.TopicIDPartition, _ int32) { targets[p] = m.id })
	}
	return targets
}

// moves describes the changes of targets for the group's history, with one entry per pair of members.
func (vs *views) moves(members []*viewMember) (lines []string) {
	const maxLines, maxNamed = 10, 8
	before, after := previousTargets(vs.gen.row, members), map[state.TopicIDPartition]string{}
	for _, m := range members {
		m.Target.Each(func(p state.TopicIDPartition, _ int32) { after[p] = m.id })
	}
	routes := map[string][]string{}
	for _, name := range vs.live.want.topics {
		t, exists := vs.View.Topic(name)
		for n := int32(0); exists && n < t.Partitions; n++ {
			p := state.TopicIDPartition{Topic: t.ID, Partition: n}
			if before[p] == after[p] {
				continue
			}
			route := "to " + cmp.Or(state.Clip(after[p]), "no ZooKeeper-based member")
			if before[p] != "" {
				route = "from " + state.Clip(before[p]) + " " + route
			}
			routes[route] = append(routes[route], fmt.Sprintf("%s-%d", name, n))
		}
	}
	for _, route := range slices.Sorted(maps.Keys(routes)) {
		if len(lines) == maxLines {
			return append(lines, fmt.Sprintf("partitions between %d more pairs of members", len(routes)-maxLines))
		}
		moved := routes[route]
		what := strings.Join(moved, ", ")
		// Whoever may describe the group must not learn which topics a filter matches.
		if hidden := vs.cfg.Sees != nil && vs.live.want.all; hidden || len(moved) > maxNamed {
			what = fmt.Sprintf("%d of the partitions", len(moved))
		}
		lines = append(lines, what+" "+route)
	}
	return lines
}

func union(a, b state.PartitionSet) state.PartitionSet {
	if len(b) == 0 {
		return a
	}
	return slices.Concat(a, b).Sorted()
}

func filter(set state.PartitionSet, keep func(state.TopicIDPartition) bool) (kept state.PartitionSet) {
	for _, t := range set {
		partitions := slices.DeleteFunc(slices.Clone(t.Partitions), func(n int32) bool {
			return !keep(state.TopicIDPartition{Topic: t.TopicID, Partition: n})
		})
		if len(partitions) > 0 {
			kept = append(kept, state.TopicPartitions{TopicID: t.TopicID, Partitions: partitions})
		}
	}
	return kept
}

func count(set state.PartitionSet, matches func(state.TopicIDPartition) bool) (n int) {
	set.Each(func(p state.TopicIDPartition, _ int32) {
		if matches(p) {
			n++
		}
	})
	return n
}
