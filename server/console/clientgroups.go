package console

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file derives clients and their topics from the metadata: ZooKeeper sessions and group members.

// needsZooKeeper is Client.Old for a ZooKeeper client.
const needsZooKeeper = "ZooKeeper"

// SessionClient is the client of a ZooKeeper session, of which only the address is known.
func SessionClient(v *state.View, session id.SessionID) Client {
	c := Client{Old: needsZooKeeper}
	if s, ok := v.Session(session); ok {
		c.Host = s.Host
	}
	return c
}

// zooKeeperMember is a ZooKeeper-based consumer. Its client ID is the name of its group, which is the
// default on the Kafka port. Its member ID would change with each start.
type zooKeeperMember struct {
	Client
	memberID     string
	session      id.SessionID
	registration []byte
}

func zooKeeperMembers(v *state.View, group string) (members []zooKeeperMember) {
	add := func(memberID string, z *state.Znode) bool {
		c := SessionClient(v, z.Stat.Session())
		c.ID, c.Library = group, dialects[z.Dialect]
		members = append(members, zooKeeperMember{c, memberID, z.Stat.Session(), z.Data})
		return true
	}
	v.Members(group, add)
	v.SeparateMembers(group, add)
	return members
}

// ZooKeeperClients returns an entry for each ZooKeeper-based consumer, and for each other ZooKeeper session.
func ZooKeeperClients(v *state.View) (out []Client) {
	consumers := map[id.SessionID]bool{}
	v.Groups(func(g *state.Group) bool {
		for _, m := range zooKeeperMembers(v, g.Name) {
			out = append(out, m.Client)
			consumers[m.session] = true
		}
		return true
	})
	v.Sessions(func(s *state.Session) bool {
		if !consumers[s.ID] {
			out = append(out, SessionClient(v, s.ID))
		}
		return true
	})
	return out
}

// uses returns a use for each topic that the member names or has claimed. Only claims show the topics of a filter.
func (m *zooKeeperMember) uses(v *state.View, claimed map[string][]int32, now int64) []topicuse.Use {
	var topics []string
	for topic := range claimed {
		topics = append(topics, topic)
	}
	if reg, ok := state.ParseRegistration(m.registration); ok && reg.Pattern == "static" {
		for _, s := range reg.Topics {
			topics = append(topics, s.Topic)
		}
	}
	group := topicuse.Name(m.ID)
	return memberUses(v, topicuse.Key{Client: group, Host: m.Host, Library: m.Library, Group: group, ZooKeeper: true}, topics, now)
}

// memberUses completes a member's key for each of the topics that exists.
func memberUses(v *state.View, key topicuse.Key, topics []string, now int64) (uses []topicuse.Use) {
	key.Role, key.Format = topicuse.Member, topicuse.UnknownFormat
	for _, name := range topics {
		if t, ok := v.Topic(name); ok {
			key.Topic, key.TopicID = t.Name, t.ID
			uses = append(uses, topicuse.Use{Key: key, Activity: topicuse.At(now, 0)})
		}
	}
	return uses
}

// zooKeeperUses returns the subscriptions of the ZooKeeper-based consumers.
func zooKeeperUses(v *state.View, now int64) (uses []topicuse.Use) {
	v.Groups(func(g *state.Group) bool {
		if members := zooKeeperMembers(v, g.Name); len(members) > 0 {
			claimed := v.Claimed(g.Name)
			for _, m := range members {
				uses = append(uses, m.uses(v, claimed[m.memberID], now)...)
			}
		}
		return true
	})
	return uses
}

// kafkaMemberUses returns the subscriptions of the Kafka-protocol members to some topics, or to all if none is named.
func kafkaMemberUses(v *state.View, topics []string, now int64) (uses []topicuse.Use) {
	v.Groups(func(g *state.Group) bool {
		for _, m := range g.Members {
			subscribed := subscriptionOf(v, g, m)
			if len(topics) > 0 {
				subscribed = slices.DeleteFunc(subscribed, func(name string) bool { return !slices.Contains(topics, name) })
			}
			key := topicuse.Key{Client: topicuse.ClientName(m.Client), Host: m.Host, Group: topicuse.Name(g.Name)}
			uses = append(uses, memberUses(v, key, subscribed, now)...)
		}
		return true
	})
	return uses
}

// subscriptionOf returns a new list of a member's topics. Those of a streams group are known by its commits.
func subscriptionOf(v *state.View, g *state.Group, m *state.Member) (topics []string) {
	switch {
	case m.Consumer != nil:
		topics = slices.Clone(m.Consumer.Topics)
		for _, assigned := range m.Consumer.Assigned { // which includes the matches of a regular expression
			if t, ok := v.TopicByID(assigned.TopicID); ok {
				topics = append(topics, t.Name)
			}
		}
	case m.Share != nil:
		topics = slices.Clone(m.Share.Topics)
	case g.ProtocolType == "consumer" && len(m.Protocols) > 0:
		topics, _ = m.Protocols[0].SubscribedTopics() // none if the metadata is malformed
	}
	return topics
}
