package zookeeper

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/sticky"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// term is what all groups share during one Raft term.
type term struct {
	*core.Call
	cfg           *core.Config
	kafkaMembers  KafkaMembers
	assignor      sticky.GroupAssignor
	readersDigest func(group string) string                 // Groups.ReadersDigest
	covering      func(group string) []*statepb.Placeholder // Groups.Covering
	cost          *Work

	parser        parser
	inFlight      inFlight
	filters       filters
	groupsByTopic *core.Subscribers // the groups that subscribe to each topic, as of membership.want
}

// scope tells a component its term and its group. It never changes.
type scope struct {
	*term
	name string
}

// usesGenerations reports whether a group's consumers read generations instead of the actual znodes.
// Mixed groups always do, because placeholders exist only in generations.
func (sp *scope) usesGenerations() bool {
	return sp.View.GateOn(sp.name, state.GateBarrier) || sp.kafkaMembers.SharePartitions(sp.name)
}

// involvesKafkaMembers reports whether the group has Kafka-protocol members, or still has placeholders requested for
// them. Requests may then wait for those members, whose progress changes none of the group's znodes.
func (sp *scope) involvesKafkaMembers() bool {
	return sp.kafkaMemberCount() > 0 || sp.kafkaMembers.SharePartitions(sp.name)
}

// kafkaMemberCount returns the number of Kafka-protocol members.
func (sp *scope) kafkaMemberCount() int {
	if kafkaGroup, ok := sp.View.Group(sp.name); ok {
		return len(kafkaGroup.Members)
	}
	return 0
}

// registrationZnode returns a member's current registration znode.
func (sp *scope) registrationZnode(memberID string) (*state.Znode, bool) {
	return sp.View.Znode(state.GroupDir(sp.name) + "/ids/" + memberID)
}

// describeMember formats a member's ID, client library and host.
func (tm *term) describeMember(memberID string, reg state.Registration, session int64) string {
	s, ok := tm.View.Session(id.SessionID(session))
	if !ok || s.Host == "" {
		return fmt.Sprintf("%s (%s)", state.Clip(memberID), reg.Dialect)
	}
	return fmt.Sprintf("%s (%s at %s)", state.Clip(memberID), reg.Dialect, s.Host)
}

// topicName returns "" for a deleted topic.
func (tm *term) topicName(topic id.TopicID) string {
	if t, ok := tm.View.TopicByID(topic); ok {
		return t.Name
	}
	return ""
}
