package kafka

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/author"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A mirror of this cluster copies the topics, settings and ACLs of its source (package transfer/mirror). These methods
// give it the placement and validation of the Kafka APIs, without a request. A restore also uses PlaceReplicas.

// PlaceReplicas assigns the partitions that a new or existing topic lacks. A new one gets
// replicationFactor replicas, or the default for 0.
func (s *Server) PlaceReplicas(topic string, partitions, replicationFactor int32) ([]*statepb.Assignment, error) {
	v := s.deps.Views.View()
	if t, ok := v.Topic(topic); ok {
		added, f := morePartitions(v, t, &kmsg.CreatePartitionsRequestTopic{Count: max(partitions, t.Partitions)})
		if f != nil {
			return nil, f
		}
		return added, nil
	}
	plan, f := s.planTopic(v, &topicSpec{name: topic, partitions: partitions, replication: int16(cmp.Or(replicationFactor, -1))})
	if f != nil {
		return nil, f
	}
	return plan.assignments, nil
}

// TopicSetting validates a topic setting, and returns its canonical value and whether that is the
// default of this node's configuration.
func (s *Server) TopicSetting(name, value string) (canonical string, isDefault bool, err error) {
	if def, ok := topicSetting(name); ok {
		value = def.Canonical(value)
		isDefault = value == s.topicSynonyms(s.deps.Views.View(), def, nil, 1)[0].value
	}
	return value, isDefault, checkConfig(name, value, topicSetting, "topic")
}

// ChangeACL adds and removes entries of one resource pattern without authorization. The history of
// changes names by as the principal.
func (s *Server) ChangeACL(ctx context.Context, by string, p acl.Pattern, add, remove []acl.Entry) error {
	ctx = author.WithKnown(ctx, author.New(author.Mirror, by, "", ""))
	f := s.handlers.changeList(ctx, p, func(now []acl.Entry) []acl.Entry {
		return append(slices.DeleteFunc(now, func(e acl.Entry) bool {
			return slices.Contains(remove, e) || slices.Contains(add, e)
		}), add...)
	})
	if f != nil {
		return f
	}
	return nil
}
