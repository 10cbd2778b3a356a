package state

import "github.com/barnabas-mq/barnabas/internal/base/id"

// Topic returns a topic by name.
func (v *View) Topic(name string) (*Topic, bool) { return v.topics.get(name) }

// TopicByID returns a topic by id.
func (v *View) TopicByID(t id.TopicID) (*Topic, bool) { return v.names.get(string(t[:])) }

// Topics calls fn for each topic in ascending name until it returns false.
func (v *View) Topics(fn func(*Topic) bool) { walk(v.topics.rows, "", fn) }

// Deleted returns the IDs of the most recently deleted topics. A topic that neither exists nor is
// listed may have been lost in a metadata recovery.
func (v *View) Deleted() map[id.TopicID]bool {
	all := make(map[id.TopicID]bool, v.deleted.size())
	walkKeys(v.deleted.rows, "", func(key string, _ *marker) bool {
		all[id.TopicID([]byte(key[8:]))] = true
		return true
	})
	return all
}

// Partition returns a partition's row.
func (v *View) Partition(topic string, p int32) (*Partition, bool) {
	return partitionIn(v.partitions.rows, topic, p)
}

func partitionIn(t *tree[*partitions], topic string, p int32) (*Partition, bool) {
	if p < 0 || len(topic) > maxTopicName { // avoid allocating a key for an oversized name
		return nil, false
	}
	c, ok := t.Get(partitionsKey(topic, p))
	if !ok || int(p%partitionChunk) >= len(c.rows) {
		return nil, false
	}
	return c.rows[p%partitionChunk], true
}

// Partitions calls fn for each partition of a topic in ascending order until it returns false.
func (v *View) Partitions(topic string, fn func(int32, *Partition) bool) {
	n := int32(0)
	walk(v.partitions.rows, keyName(topic), func(c *partitions) bool {
		for _, p := range c.rows {
			if !fn(n, p) {
				return false
			}
			n++
		}
		return true
	})
}

// TopicsVersion is a comparable token. Equal tokens imply equal topics and partition counts.
type TopicsVersion struct{ rows *tree[*Topic] }

// TopicsVersion returns the token for v's topics.
func (v *View) TopicsVersion() TopicsVersion { return TopicsVersion{v.topics.rows} }

func (t *tables) partition(topic string, p int32) (*Partition, bool) {
	return partitionIn(t.partitions.rows, topic, p)
}
