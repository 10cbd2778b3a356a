package console

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// separateSide labels the members and offsets of a group's separate ZooKeeper side.
const separateSide = "ZooKeeper side"

// zooKeeperSideState returns the state, in Kafka's terms, of a separate ZooKeeper side that has members or
// offsets. Otherwise it returns "".
func zooKeeperSideState(v *state.View, group string) (word string) {
	v.SeparatePositions(group, func(state.Position) { word = "Empty" })
	v.SeparateMembers(group, func(string, *state.Znode) bool { word = "Stable"; return false })
	return word
}

// zooKeeperSideTopics returns the topics that the members of a separate ZooKeeper side read, in order. A topic
// filter or an unknown registration format counts for the topics in which its member has claimed partitions.
func zooKeeperSideTopics(v *state.View, group string) (topics []string) {
	claimed := v.Claimed(group)
	v.SeparateMembers(group, func(memberID string, z *state.Znode) bool {
		topics = slices.AppendSeq(topics, maps.Keys(claimed[memberID]))
		if registration, _ := state.ParseRegistration(z.Data); registration.Pattern == "static" {
			for _, subscription := range registration.Topics {
				topics = append(topics, subscription.Topic)
			}
		}
		return true
	})
	slices.Sort(topics)
	return slices.Compact(topics)
}

// kafkaSideTopics returns the topics that a group's Kafka-protocol members read.
func kafkaSideTopics(v *state.View, g *state.Group) map[string]bool {
	topics := map[string]bool{}
	add := func(names ...string) {
		for _, name := range names {
			topics[name] = true
		}
	}
	if g.Streams != nil && g.Streams.Topology != nil {
		for _, subtopology := range g.Streams.Topology.Subtopologies {
			add(subtopology.Sources...)
		}
	}
	for _, m := range g.Members {
		if m.Consumer != nil {
			for _, assigned := range m.Consumer.Target { // which includes the matches of a regular expression
				if t, exists := v.TopicByID(assigned.TopicID); exists {
					add(t.Name)
				}
			}
		} else if g.ProtocolType == "consumer" && len(m.Protocols) > 0 {
			subscribed, _ := m.Protocols[0].SubscribedTopics() // a malformed subscription has none
			add(subscribed...)
		}
	}
	return topics
}

// addSeparateMembers adds the consumers of a separate ZooKeeper side, which the coordinator does not know.
func (b *groupBody) addSeparateMembers(v *state.View) {
	claimed := v.Claimed(b.Name)
	v.SeparateMembers(b.Name, func(memberID string, z *state.Znode) bool {
		r := memberRow{ID: memberID, Client: memberID, Kind: display.ZooKeeper, separate: true}
		if session, ok := v.Session(z.Stat.Session()); ok {
			r.Host = session.Host
		}
		for _, topic := range slices.Sorted(maps.Keys(claimed[memberID])) {
			r.add(topic, claimed[memberID][topic])
		}
		b.members = append(b.members, r)
		return true
	})
}

// groupKind is the type of a group with the given kinds of members.
func groupKind(v *state.View, g *state.Group, members []string) string {
	kind := display.GroupKind(members, g.ProtocolType, g.Consumer)
	if kind == display.Mixed && zooKeeperSideState(v, g.Name) == "Stable" {
		return "separate sides"
	}
	return kind
}
