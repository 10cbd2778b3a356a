package check

import (
	"fmt"
	"slices"
)

// Marks (C14) are the offsets of one kind that a client was told, such as high watermarks. Its methods are for one goroutine at a time.
type Marks struct {
	Name string

	last map[Place]int64 // of the places the offset is 0
}

// Told takes the next answer, and returns false with the fault when the mark has fallen.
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

// BelowEnds leaves of the acks those that a read of one topic has come past.
func BelowEnds(acks, read []Record) []Record {
	ends := map[int32]int64{}
	for _, r := range read {
		ends[r.Partition] = max(ends[r.Partition], r.Offset+1)
	}
	return slices.DeleteFunc(acks, func(a Record) bool { return a.Offset >= ends[a.Partition] })
}
