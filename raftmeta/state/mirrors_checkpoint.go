package state

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A mirror's checkpoint has the source's offsets of each covered partition, and those of its groups, at one time.
// The copy neither deletes nor compacts the records that a return to it needs. A failover freezes the covered
// topics in order to roll them back to a checkpoint. Mirror.Failover holds that one meanwhile.

func checkpointTopic(c *statepb.MirrorCheckpoint, name string) *statepb.CheckpointTopic {
	i, found := slices.BinarySearchFunc(c.GetTopics(), name, func(t *statepb.CheckpointTopic, name string) int {
		return strings.Compare(t.Name, name)
	})
	if !found {
		return nil
	}
	return c.Topics[i]
}

// InCheckpoint returns the offsets of one of the topic's partitions in a checkpoint, or nil if the
// checkpoint is nil or does not cover the topic. A partition that was created later counts as empty.
func (t *Topic) InCheckpoint(c *statepb.MirrorCheckpoint, partition int32) *statepb.CheckpointPartition {
	_, other := slices.BinarySearch(c.GetOtherTopics(), t.Name)
	switch entry := checkpointTopic(c, t.Name); {
	// OtherTopics existed at the checkpoint but are not covered. An entry with another ID is of another topic.
	case c == nil || other || entry != nil && string(entry.TopicId) != string(t.ID[:]):
		return nil
	case int(partition) < len(entry.GetPartitions()):
		return entry.Partitions[partition]
	}
	return &statepb.CheckpointPartition{}
}

// FailingOver reports whether a failover has frozen a topic, so that nothing more is copied to it.
func (m *Mirror) FailingOver(topic string) bool { return checkpointTopic(m.Failover, topic) != nil }

func (t *tables) failingOver(topic *Topic) bool {
	m, ok := t.mirrors.get(topic.Mirror)
	return ok && m.FailingOver(topic.Name)
}

// setMirrorCheckpoint stores the mirror's latest checkpoint. With Failover it instead starts a failover to the
// given one, or cancels the failover if none is given.
func (s *mirrorsOwner) setMirrorCheckpoint(c *statepb.SetMirrorCheckpoint) *statepb.Result {
	old, r := s.mirror(c.Mirror)
	if r != nil {
		return r
	}
	// During a failover the checkpoint stays, because it holds back deletion and compaction.
	if cancels := c.Failover && c.Checkpoint == nil; old.Finished || old.Failover != nil && !cancels {
		return s.refuse(statepb.Code_STALE, "mirror %s is failing over or has ended", c.Mirror)
	}
	m := *old
	if c.Failover {
		m.Failover = c.Checkpoint
	} else {
		m.Checkpoint = c.Checkpoint
	}
	s.mirrors.put(m.Name, &m)
	return &statepb.Result{}
}
