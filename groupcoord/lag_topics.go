package groupcoord

import (
	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file finds the topics to which a group's running members subscribe. Their partitions count for its lag
// even without a committed offset.

// TopicSet is a set of topic names.
type TopicSet map[string]bool

func (s TopicSet) addAssigned(v *state.View, partitions state.PartitionSet) {
	for _, assigned := range partitions {
		if t, ok := v.TopicByID(assigned.TopicID); ok {
			s[t.Name] = true
		}
	}
}

// AddOfKafkaMembers adds the topics to which a group's Kafka-protocol members subscribe.
func (s TopicSet) AddOfKafkaMembers(v *state.View, g *state.Group) {
	if g.Streams != nil {
		v.Positions(g.Name, func(p state.Position) { s[p.Topic] = true })
		return
	}
	for _, m := range g.Members {
		if m.Consumer != nil {
			s.addAssigned(v, m.Consumer.Target)
		} else if g.ProtocolType == "consumer" && len(m.Protocols) > 0 {
			names, _ := m.Protocols[0].SubscribedTopics() // a malformed subscription has none
			for _, name := range names {
				s[name] = true
			}
		}
	}
}

// AddOfConsumers adds the topics of ZooKeeper-based consumers. If ACLs or Java-only syntax leave open what a
// filter matches, it counts for the topics that the group has claimed at some time.
func (s TopicSet) AddOfConsumers(v *state.View, group string) {
	// row is the generation that the coordinator has published to these consumers, or nil. If it has member views,
	// the coordinator assigns their partitions, and its targets name the topics.
	row, published := v.ZooKeeperGroup(group)
	if row.HasMemberViews() {
		for _, m := range row.Members {
			s.addAssigned(v, m.MemberView.Target)
		}
		return
	}
	filtersAreExact := v.ACLs() == 0
	eachConsumer := v.Members
	if v.SidesSeparate(group) {
		eachConsumer = v.SeparateMembers
	}
	eachConsumer(group, func(_ string, z *state.Znode) bool {
		reg, _ := state.ParseRegistration(z.Data) // an unknown format has no topics
		for _, t := range reg.Topics {
			if reg.Pattern == "static" {
				s[t.Topic] = true
			} else if _, err := topicfilter.Compile(topicfilter.Old(t.Topic)); err != nil {
				filtersAreExact = false
			}
		}
		return true
	})
	v.ZnodeChildren(state.GroupDir(group)+"/owners", func(dir string, z *state.Znode) bool {
		if _, covered := row.Topic(dir); covered || z.Stat.Children > 0 {
			s[state.OwnersTopic(dir)] = true
		}
		return true
	})
	if published && filtersAreExact {
		for _, t := range row.Topics {
			s[t.Name] = true
		}
	}
}

// addSources adds the input topics of a streams group, including those that it has not committed yet.
func (s TopicSet) addSources(g *state.Group) {
	if g.Streams == nil || g.Streams.Topology == nil {
		return
	}
	for _, subtopology := range g.Streams.Topology.Subtopologies {
		for _, name := range subtopology.Sources {
			s[name] = true
		}
	}
}
