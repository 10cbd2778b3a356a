package check

import (
	"fmt"
	"slices"
)

// Marks (C14) checks that an offset such as the high watermark never decreases. It is not safe for
// concurrent use.
type Marks struct {
	Name string

	last map[Place]int64 // by partition; the key's Offset is 0
}

// Told records an observed offset. It returns a fault and false if the offset decreased.
func (m *Marks) Told(at Place) (Fault, bool) {
	if m.last == nil {
		m.last = map[Place]int64{}
	}
	p := Place{Topic: at.Topic, Partition: at.Partition}
	before := m.last[p]
	if m.last[p] = at.Offset; at.Offset >= before {
		return Fault{}, true
	}
	return Fault{"mark fell", fmt.Sprintf("the %s of %s-%d was %d, and then %d", m.Name, p.Topic, p.Partition, before, at.Offset)}, false
}

// BelowEnds filters acks, in place, to those below the end offsets of read. Both must be from one
// topic.
func BelowEnds(acks, read []Record) []Record {
	ends := map[int32]int64{}
	for _, r := range read {
		ends[r.Partition] = max(ends[r.Partition], r.Offset+1)
	}
	return slices.DeleteFunc(acks, func(a Record) bool { return a.Offset >= ends[a.Partition] })
}
