package coordinator

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/classic"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/subscription"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// ZooKeeper-based consumers and Kafka-protocol members without a common topic are unrelated
// applications that happen to have one group ID. As on Kafka, neither side is rejected or
// rebalanced because of the other, and a classic group keeps its own assignor.

// unrelated reports whether the two sides of a group have no common topic, counting those who are joining
// either. joining are consumers that have yet to register, and c.arriving is the Kafka request that is being
// dispatched.
func (c *mixedGroups) unrelated(group string, joining ...predict.Consumer) bool {
	members := c.storedSubscribers(group)
	if c.All[group] != nil {
		g := c.Get(group)
		members = append(members, topicSubscribers(g.ProtocolType(), g.Everyone())...)
	}
	switch req := c.arriving.Body.(type) {
	case *kmsg.JoinGroupRequest:
		members = append(members, topicSubscribers(req.ProtocolType, []*state.Member{classic.MemberOf(&c.arriving, req)})...)
	case *kmsg.ConsumerGroupHeartbeatRequest:
		requested := &state.ConsumerMember{Topics: slices.Sorted(slices.Values(req.SubscribedTopicNames))}
		if req.SubscribedTopicRegex != nil {
			requested.Regex = *req.SubscribedTopicRegex
		}
		members = append(members, &state.Member{Principal: c.arriving.Principal, Host: c.arriving.Host, Consumer: requested})
	}
	return !c.sharesTopic(group, members, joining...)
}

func (c *mixedGroups) storedSubscribers(group string) []*state.Member {
	if row, ok := c.View.Group(group); ok {
		return topicSubscribers(row.ProtocolType, row.Members)
	}
	return nil
}

// topicSubscribers omits classic members that are not consumers, such as Kafka Connect's workers.
func topicSubscribers(protocolType string, members []*state.Member) []*state.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m *state.Member) bool {
		return protocolType != consumerType && m.Consumer == nil && m.Streams == nil && m.Share == nil
	})
}

// sharesTopic reports whether a consumer may read a topic of one of members.
func (c *mixedGroups) sharesTopic(group string, members []*state.Member, joining ...predict.Consumer) bool {
	checked := map[*subscription.Topics]bool{}
	for i, topics := range c.Subscriptions(c.Get(group), members) {
		mayReadAny := topics.Malformed || members[i].Streams != nil || members[i].Share != nil
		if mayReadAny || !checked[topics] && c.consumesAny(group, topics.Names, joining...) {
			return true
		}
		checked[topics] = true
	}
	return false
}

// consumesAny reports whether a live, published or joining consumer may read one of the sorted
// topics.
func (c *mixedGroups) consumesAny(group string, topics []string, joining ...predict.Consumer) (found bool) {
	reads := func(reg state.Registration, valid bool) bool { return valid && c.consumes(group, reg, topics) }
	c.View.Members(group, func(memberID string, z *state.Znode) bool {
		reg, valid := c.zookeeper.Registration(group, memberID, z)
		found = reads(reg, valid) || !valid && c.claimsAny(group, topics)
		return !found
	})
	if row, ok := c.View.ZooKeeperGroup(group); ok && !row.Withdrawn && !found {
		found = slices.ContainsFunc(row.Members, func(m *state.Shown) bool {
			return !m.Placeholder && reads(c.zookeeper.PublishedRegistration(group, m))
		})
	}
	return found || slices.ContainsFunc(joining, func(j predict.Consumer) bool { return reads(j.Registration, true) })
}

// consumes reports whether a consumer reads one of the sorted topics. For a filter that cannot be
// evaluated here, owner znodes decide. If that guess is wrong, Apply rejects the consumer's claims.
func (c *mixedGroups) consumes(group string, reg state.Registration, topics []string) bool {
	// A static registration names its topics. Any other has a filter.
	if reg.Pattern == "static" {
		return slices.ContainsFunc(reg.Topics, func(t state.Subscription) bool {
			_, found := slices.BinarySearch(topics, t.Topic)
			return found
		})
	}
	members, err := predict.MembersOf([]predict.Consumer{{Registration: reg}}, topics)
	if err != nil {
		return c.claimsAny(group, topics)
	}
	return len(members[0].Streams) > 0
}

// claimsAny reports whether one of topics has an owner znode that Kafka-protocol members must respect.
func (c *mixedGroups) claimsAny(group string, topics []string) bool {
	return slices.ContainsFunc(topics, func(topic string) (claimed bool) {
		c.View.Owners(group, topic, func(_ string, z *state.Znode) bool {
			claimed = c.View.BindsMembers(z)
			return !claimed
		})
		return claimed
	})
}
