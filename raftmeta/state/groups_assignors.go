package state

import (
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// This file tells operators where the coordinator's assignment differs from what a member asked for. An assignor's
// promise is what applications may rely on: range gives a member the same partition numbers of equally sized
// topics, and the others even out the members' totals.

// rangeAssignor has this name in both group protocols.
const rangeAssignor = "range"

// requestedAssignor returns the assignor that a member of a consumer group prefers, or "".
func (m *Member) requestedAssignor() string {
	switch {
	case len(m.Protocols) > 0:
		return m.Protocols[0].Name
	case m.Consumer != nil:
		return m.Consumer.Assignor
	}
	return ""
}

// WantsRange reports whether a member asked for the range assignor, and so may rely on getting the same
// partition numbers of equally sized topics.
func (m *Member) WantsRange() bool { return m.requestedAssignor() == rangeAssignor }

// balancingAssignors promise even totals, and at most stickiness besides. RoundRobinAssigner is KafkaJS's.
var balancingAssignors = []string{"uniform", "roundrobin", "RoundRobinAssigner", "sticky", "cooperative-sticky"}

// UnhonoredAssignors returns a sentence for each assignor that a Kafka-protocol member asked for, and whose
// promise the coordinator's assignment does not keep.
func (v *View) UnhonoredAssignors(group string) (sentences []string) {
	g, ok := v.Group(group)
	if !ok || !g.Consumer {
		return nil
	}
	reported := map[string]bool{"": true}
	for _, m := range g.Members {
		name, why := m.requestedAssignor(), ""
		switch {
		case reported[name]:
		case m.WantsRange():
			if v.splitsPartitionNumbers(m.Consumer) {
				why = "it gets different partition numbers of equally sized topics. " +
					"Give all members the same topics and the range assignor, " +
					"and ZooKeeper-based ones the same number of streams for each topic"
			}
		case !slices.Contains(balancingAssignors, name):
			why = "the coordinator cannot run it, and uses " + g.Protocol + " until the group has only classic members"
		case g.Protocol == rangeAssignor:
			why = "other members asked for range, so the members' totals may be uneven. Give all members the same assignor"
		}
		if why != "" {
			reported[name] = true
			sentences = append(sentences, fmt.Sprintf("The assignor %q of member %s is not honored: %s.",
				Clip(name), Clip(m.ID), why))
		}
	}
	return sentences
}

// splitsPartitionNumbers reports whether a member's target differs between two of its topics of equal size.
func (v *View) splitsPartitionNumbers(m *ConsumerMember) bool {
	targets := map[id.TopicID][]int32{}
	for _, name := range m.Topics {
		if t, ok := v.Topic(name); ok {
			targets[t.ID] = nil
		}
	}
	for _, t := range m.Target {
		targets[t.TopicID] = t.Partitions
	}
	bySize := map[int32][]int32{}
	for _, topic := range slices.SortedFunc(maps.Keys(targets), CompareTopicIDs) {
		t, ok := v.TopicByID(topic)
		if !ok {
			continue
		}
		if other, known := bySize[t.Partitions]; known && !slices.Equal(other, targets[topic]) {
			return true
		}
		bySize[t.Partitions] = targets[topic]
	}
	return false
}
