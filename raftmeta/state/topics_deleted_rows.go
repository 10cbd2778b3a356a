package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// DeletedTopic is a topic within its delete delay. Brokers keep its logs while this row exists.
type DeletedTopic struct {
	Topic     Topic
	DeletedMs int64 // wall clock
	ExpiresMs int64 // cluster clock

	partitions partitions // all of them; the ISRs name the brokers that still have the records
	config     []KV
	groups     []deletedPositions
}

// deletedPositions is where a group was in a deleted topic.
type deletedPositions struct {
	group   string
	offsets offsets
	shares  []*SharePartition
	bytes   int // caches size; not encoded
}

func (t *DeletedTopic) key() string { return keyU64(uint64(t.ExpiresMs)) + string(t.Topic.ID[:]) }

// DeletedTopics returns the topics within their delete delay, in order of expiry.
func (v *View) DeletedTopics() []*DeletedTopic {
	_, all := v.restorable.collect("")
	return all
}

// RestorableUntil returns the cluster time at which a topic's delete delay ends, or 0 if the topic
// cannot be undeleted.
func (v *View) RestorableUntil(topic id.TopicID) int64 {
	if d := v.deletedTopic(topic[:]); d != nil {
		return d.ExpiresMs
	}
	return 0
}

// Complete reports whether every partition still has a replica with all committed records.
func (t *DeletedTopic) Complete() bool {
	return !slices.ContainsFunc(t.partitions.rows, func(p *Partition) bool { return len(p.ISR) == 0 })
}

// deletedTopic returns nil if no restorable topic has the ID.
func (t *tables) deletedTopic(topicID []byte) *DeletedTopic {
	if len(topicID) != len(id.TopicID{}) {
		return nil
	}
	expiries := t.restorable.index.suffixes(string(topicID))
	if len(expiries) == 0 {
		return nil
	}
	found, _ := t.restorable.get(expiries[0] + string(topicID))
	return found
}

// clone returns a copy whose partitions may be modified.
func (t *DeletedTopic) clone() *DeletedTopic {
	next := *t
	next.partitions.rows = make([]*Partition, len(t.partitions.rows))
	for n, p := range t.partitions.rows {
		next.partitions.rows[n] = new(*p)
	}
	return &next
}
