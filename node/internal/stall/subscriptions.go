package stall

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// subscribedPartitions returns the partitions that a group's live members should read, in order. A share
// group has no committed offsets, and is not checked.
func subscribedPartitions(v *state.View, g *state.Group) (partitions []id.TopicPartition) {
	registered := hasConsumers(v, g.Name)
	if g.Share || len(g.Members) == 0 && !registered {
		return nil
	}
	topics := topicSet{}
	topics.addOfKafkaMembers(v, g)
	if registered {
		topics.addOfConsumers(v, g.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		t, exists := v.Topic(name)
		for n := int32(0); exists && n < t.Partitions; n++ {
			partitions = append(partitions, id.TopicPartition{Topic: name, Partition: n})
		}
	}
	return partitions
}

type topicSet map[string]bool

func (s topicSet) addAssigned(v *state.View, partitions state.PartitionSet) {
	for _, assigned := range partitions {
		if t, ok := v.TopicByID(assigned.TopicID); ok {
			s[t.Name] = true
		}
	}
}

func (s topicSet) addOfKafkaMembers(v *state.View, g *state.Group) {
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

// addOfConsumers adds the topics of ZooKeeper-based consumers. If ACLs or Java-only syntax leave open what a
// filter matches, it counts for the topics that the group has claimed at some time.
func (s topicSet) addOfConsumers(v *state.View, group string) {
	// row is the generation that the coordinator has published to these consumers, or nil. If it has views,
	// the coordinator assigns their partitions, and its targets name the topics.
	row, published := v.Legacy(group)
	if row.HasViews() {
		for _, m := range row.Members {
			s.addAssigned(v, m.View.Target)
		}
		return
	}
	filtersAreExact := v.ACLs() == 0
	eachConsumer(v, group, func(_ string, z *state.Znode) bool {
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
