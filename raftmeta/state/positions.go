package state

import "github.com/barnabas-mq/barnabas/internal/id"

// Position is a group's progress in a partition, for any group type.
type Position struct {
	id.TopicPartition
	At   id.Offset // next offset to read
	Done int64     // records after At that a share group has completed
}

// Behind returns the group's lag, given the partition's end offset.
func (p Position) Behind(end id.Offset) int64 { return max(int64(end-p.At)-p.Done, 0) }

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
