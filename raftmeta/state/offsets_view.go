package state

import "github.com/barnabas-mq/barnabas/internal/base/id"

// Offset returns a group's committed offset.
func (v *View) Offset(g, topic string, p int32) (*Offset, bool) {
	return offsetIn(v.offsets.rows, g, topic, p)
}

func offsetIn(t *tree[*offsets], g, topic string, p int32) (*Offset, bool) {
	c, ok := t.Get(offsetsKey(g, topic, p))
	if !ok {
		return nil, false
	}
	i, ok := c.find(p)
	if !ok {
		return nil, false
	}
	return c.rows[i], true
}

// TopicOffsets calls fn for each committed offset of a group and topic in ascending partition until
// it returns false.
func (v *View) TopicOffsets(g, topic string, fn func(*Offset) bool) {
	walk(v.offsets.rows, keyNames(g, topic), func(c *offsets) bool {
		for _, o := range c.rows {
			if !fn(o) {
				return false
			}
		}
		return true
	})
}

// Offsets calls fn for each committed offset of a group, by topic and partition, until it returns false.
func (v *View) Offsets(g string, fn func(topic string, o *Offset) bool) {
	prefix := keyName(g)
	walkKeys(v.offsets.rows, prefix, func(k string, c *offsets) bool {
		topic := k[len(prefix) : len(k)-5]
		for _, o := range c.rows {
			if !fn(topic, o) {
				return false
			}
		}
		return true
	})
}

// HasOffsets reports whether a group has a committed offset.
func (v *View) HasOffsets(g string) bool { return v.hasOffsets(g) }

func (t *tables) hasOffsets(g string) (has bool) {
	walk(t.offsets.rows, keyName(g), func(*offsets) bool { has = true; return false })
	return has
}

// Position is a group's progress in a partition, for any group type.
type Position struct {
	id.TopicPartition
	At   id.Offset // next offset to read
	Done int64     // records after At that a share group has completed
}

// Positions calls fn for each partition in which a group has an offset. The partition may be gone.
func (v *View) Positions(group string, fn func(Position)) {
	if g, ok := v.Group(group); ok && g.Share {
		v.SharePartitions(group, func(s *SharePartition) bool {
			if t, ok := v.TopicByID(s.Topic); ok && s.Start >= 0 {
				fn(Position{id.TopicPartition{Topic: t.Name, Partition: s.Partition}, s.Start, s.Done})
			}
			return true
		})
		return
	}
	v.Offsets(group, func(topic string, o *Offset) bool {
		if o.Offset >= 0 {
			fn(Position{id.TopicPartition{Topic: topic, Partition: o.Partition}, o.Offset, 0})
		}
		return true
	})
}

func (t *tables) offset(g, topic string, p int32) (*Offset, bool) {
	return offsetIn(t.offsets.rows, g, topic, p)
}
