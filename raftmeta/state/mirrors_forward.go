package state

// A mirror that forwards sends the writes of this cluster's producers to its source, with their producer IDs, so that
// the source checks their sequences. Those IDs must differ from the source's own, and from those of any other cluster
// that forwards to it. The counter therefore jumps to a random range when a mirror first forwards.

const (
	// FirstForwardedProducerID begins the ranges. No cluster counts that far, and mirrors do not raise their
	// counter for such IDs, which would lead them into another cluster's range.
	FirstForwardedProducerID = 1 << 61
	producerRangeSize        = 1 << 40
	// producerRanges leaves half of the IDs below maxMirroredProducerID for the jumps of recoveries.
	producerRanges = 1 << 20
)

// ProducerRange is the first ID of a range of producer IDs. The zero value is empty.
type ProducerRange int64

func numberedProducerRange(n uint32) ProducerRange {
	return ProducerRange(FirstForwardedProducerID + int64(n%producerRanges)*producerRangeSize)
}

func producerRangeOf(producerID int64) ProducerRange {
	if producerID < FirstForwardedProducerID {
		return 0
	}
	return ProducerRange(producerID - producerID%producerRangeSize)
}

// Contains reports whether a producer ID is in the range.
func (r ProducerRange) Contains(producerID int64) bool {
	return r != 0 && producerRangeOf(producerID) == r
}

// OwnProducers returns the IDs that only this cluster issues.
func (v *View) OwnProducers() ProducerRange { return producerRangeOf(v.meta.NextProducer) }

// Forwards reports whether the writes to a topic go to the source of its mirror.
func (v *View) Forwards(t *Topic) bool {
	if t.Mirror == "" {
		return false
	}
	m, ok := v.Mirror(t.Mirror)
	return ok && m.Forward
}
