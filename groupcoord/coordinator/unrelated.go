package coordinator

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// ZooKeeper-based consumers and Kafka-protocol members without a common topic are unrelated
// applications that happen to have one group ID. As on Kafka, neither side is rejected or
// rebalanced because of the other, and a classic group keeps its own assignor.

// memberTopics is what Kafka-protocol members subscribe to, including nonexistent topics.
type memberTopics struct {
	names   map[string]bool
	unknown bool // a subscription cannot be read, so it may include any topic
}

func (t *memberTopics) add(v *state.View, names []string, regex string) {
	for _, name := range names {
		t.names[name] = true
	}
	if filter, err := topicfilter.Compile(regex); regex != "" && err == nil {
		v.Topics(func(topic *state.Topic) bool {
			if filter.Match(topic.Name) {
				t.names[topic.Name] = true
			}
			return true
		})
	}
}

func (t *memberTopics) addClassic(v *state.View, protocolType string, p state.GroupProtocol) {
	if protocolType == "consumer" {
		names, ok := p.SubscribedTopics()
		t.unknown = t.unknown || !ok
		t.add(v, names, "")
	}
}

// currentTopics returns the subscriptions of a group's stored members.
func (c *mixedGroups) currentTopics(group string) *memberTopics {
	t := &memberTopics{names: map[string]bool{}}
	if row, ok := c.View.Group(group); ok {
		t.addMembers(c.View, row.ProtocolType, row.Members)
	}
	return t
}

func (t *memberTopics) addMembers(v *state.View, protocolType string, members []*state.Member) {
	for _, m := range members {
		switch {
		case m.Streams != nil || m.Share != nil:
			t.unknown = true
		case m.Consumer != nil:
			t.add(v, m.Consumer.Topics, m.Consumer.Regex)
		default:
			for _, p := range m.Protocols {
				t.addClassic(v, protocolType, p)
			}
		}
	}
}

// requestedTopics is currentTopics plus the subscriptions that are not stored yet.
func (c *mixedGroups) requestedTopics(group string) *memberTopics {
	t := c.currentTopics(group)
	if c.All[group] != nil {
		g := c.Get(group)
		if everyone := g.Everyone(); len(everyone) > 0 {
			t.addMembers(c.View, g.ProtocolType(), everyone)
		}
	}
	switch req := c.arriving.(type) {
	case *kmsg.JoinGroupRequest:
		for _, p := range req.Protocols {
			t.addClassic(c.View, req.ProtocolType, state.GroupProtocol{Metadata: p.Metadata})
		}
	case *kmsg.ConsumerGroupHeartbeatRequest:
		t.add(c.View, req.SubscribedTopicNames, "")
		if req.SubscribedTopicRegex != nil {
			t.add(c.View, nil, *req.SubscribedTopicRegex)
		}
	}
	return t
}

// unrelated reports whether the two sides of a group have no common topic, counting those who are
// joining either.
func (c *mixedGroups) unrelated(group string, joining ...predict.Consumer) bool {
	return !c.consumesAny(group, c.requestedTopics(group), joining...)
}

// consumesAny reports whether a live, published or joining consumer may read one of the topics.
// Below Release04Level, Apply gives a classic group's members all topics.
func (c *mixedGroups) consumesAny(group string, topics *memberTopics, joining ...predict.Consumer) (found bool) {
	if topics.unknown || c.View.Level() < state.Release04Level {
		return true
	}
	names := slices.Sorted(maps.Keys(topics.names))
	reads := func(reg state.Registration, valid bool) bool {
		return valid && len(c.consumedAmong(group, reg, names)) > 0
	}
	c.View.Members(group, func(memberID string, z *state.Znode) bool {
		reg, valid := c.zookeeper.Registration(group, memberID, z)
		found = reads(reg, valid) || !valid && len(c.claimedAmong(group, names)) > 0
		return !found
	})
	if row, ok := c.View.Legacy(group); ok && !row.Withdrawn && !found {
		found = slices.ContainsFunc(row.Members, func(m *state.Shown) bool { return !m.Placeholder && reads(c.zookeeper.Shown(group, m)) })
	}
	return found || slices.ContainsFunc(joining, func(j predict.Consumer) bool { return reads(j.Registration, true) })
}

// consumedAmong returns the given topics that a consumer reads. For a filter that cannot be
// evaluated here, they are those with owner znodes. If that guess is wrong, Apply rejects the
// consumer's claims.
func (c *mixedGroups) consumedAmong(group string, reg state.Registration, topics []string) []string {
	reads := func(topic string) bool {
		for _, t := range reg.Topics {
			if t.Topic == topic {
				return true
			}
		}
		return false
	}
	if reg.Pattern != "static" {
		members, err := predict.MembersOf([]predict.Consumer{{Registration: reg}}, topics)
		if err != nil {
			return c.claimedAmong(group, topics)
		}
		reads = func(topic string) bool { return members[0].Streams[topic] > 0 }
	}
	return slices.DeleteFunc(slices.Clone(topics), func(topic string) bool { return !reads(topic) })
}

func (c *mixedGroups) claimedAmong(group string, topics []string) []string {
	return slices.DeleteFunc(slices.Clone(topics), func(topic string) bool {
		dir, ok := c.View.Znode(state.GroupDir(group) + "/owners/" + topic)
		return !ok || dir.Stat.Children == 0
	})
}

// unpredictableLayout returns the layout for consumers whose assignment cannot be predicted. They
// keep all partitions of their topics.
func (c *mixedGroups) unpredictableLayout(group string, consumers []predict.Consumer, readers map[string]int) predict.Layout {
	topics := &memberTopics{names: map[string]bool{}}
	topics.add(c.View, slices.Collect(maps.Keys(readers)), "")
	if !c.consumesAny(group, topics) {
		return predict.Layout{}
	}
	return predict.AllTheirs(consumers)
}
