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

func (t *DeletedTopic) encode(e *enc) {
	e.sub(1, t.Topic.encode)
	e.i64(2, t.DeletedMs)
	e.i64(3, t.ExpiresMs)
	e.sub(4, t.partitions.encode)
	pairs(e, 5, t.config)
	for i := range t.groups {
		e.sub(6, t.groups[i].encode)
	}
}

func (t *DeletedTopic) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			d.sub(t.Topic.decode)
		case 2:
			t.DeletedMs = d.i64()
		case 3:
			t.ExpiresMs = d.i64()
		case 4:
			d.sub(t.partitions.decode)
		case 5:
			t.config = append(t.config, decPair(d))
		case 6:
			var g deletedPositions
			d.sub(g.decode)
			t.groups = append(t.groups, g)
		default:
			d.unknown()
		}
	}
}

func (g *deletedPositions) encode(e *enc) {
	e.str(1, g.group)
	e.sub(2, g.offsets.encode)
	for _, p := range g.shares {
		e.sub(3, p.encode)
	}
}

func (g *deletedPositions) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			g.group = d.str()
		case 2:
			d.sub(g.offsets.decode)
		case 3:
			p := new(SharePartition)
			d.sub(p.decode)
			g.shares = append(g.shares, p)
		default:
			d.unknown()
		}
	}
	g.bytes = g.size()
}
