package kafka

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/author"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// readOnly returns the error for producers of an internal or mirrored topic, or nil. Every client
// treats its code as permanent.
func readOnly(v *state.View, topic string) *fault {
	if state.InternalTopic(topic) {
		return faultOf(kerr.InvalidTopicException, "Cannot append to internal topic "+topic)
	}
	if t, ok := v.Topic(topic); ok && t.Mirror != "" {
		return faultOf(kerr.InvalidTopicException, t.ReadOnlyReason())
	}
	return nil
}

// tagForMirror adds a view's index to a response for another cluster's mirror.
func tagForMirror(c *call, v *state.View, tags *kmsg.Tags) {
	if kafkaext.IsReader(c.clientID) {
		kafkaext.SetIndex(tags, v.Index())
	}
}

// tagGroupsForMirror also shows a mirror which groups have a ZooKeeper side that it must read separately, and
// which have none.
func tagGroupsForMirror(c *call, v *state.View, resp *kmsg.ListGroupsResponse) {
	if !kafkaext.IsReader(c.clientID) {
		return
	}
	tagForMirror(c, v, &resp.UnknownTags)
	listed := map[string]bool{}
	for _, g := range resp.Groups {
		listed[g.Group] = true
	}
	for g := range v.Groups {
		if !listed[g.Name] && v.SidesSeparateInUse(g.Name) { // it has no Kafka side
			resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{Group: g.Name})
		}
	}
	for i, g := range resp.Groups {
		switch {
		case v.SidesSeparateInUse(g.Group):
			kafkaext.SetSeparate(&resp.Groups[i].UnknownTags)
		case !v.UsesZooKeeper(g.Group):
			kafkaext.SetKafkaOnly(&resp.Groups[i].UnknownTags)
		}
	}
}

// tagNonMemberWrites shows a mirror or a reset which offsets of a group limit what non-members read.
func tagNonMemberWrites(c *call, v *state.View, g *kmsg.OffsetFetchResponseGroup) {
	if !kafkaext.IsReader(c.clientID) {
		return
	}
	for _, t := range g.Topics {
		for i, p := range t.Partitions {
			o, committed := v.Offset(g.Group, t.Topic, p.Partition)
			if !committed {
				continue
			}
			if written, exists := o.NonMemberWrite(); exists {
				kafkaext.SetNonMemberWrite(&t.Partitions[i].UnknownTags, written)
			}
		}
	}
}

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
