package log

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// No index has the records without timestamps, so a search for them reads batch headers. It does so in steps, because
// a step delays retention and truncation.
const (
	firstUntimedStep = 64   // offsets
	untimedStepLimit = 4096 // the number of batches from which a step stops growing
)

// timedRange is a range of offsets [from, to) in which every record had a timestamp in generation gen.
type timedRange struct {
	gen      uint64
	from, to id.Offset
}

// untimedStep is the result of one step of FirstUntimed.
type untimedStep struct {
	next    id.Offset // the offset that was found, or at which the search continues
	found   bool
	batches int
}

// FirstUntimed returns the first offset in [from, to) of a batch whose records have no timestamps. It remembers how far
// it has read in vain, so a search that is repeated after a timeout continues there.
//
// Errors: as for Read, and those of ctx.
func (ti *TimeIndex) FirstUntimed(ctx context.Context, from, to id.Offset) (_ id.Offset, found bool, _ error) {
	for at, size := from, id.Offset(firstUntimedStep); at < min(to, ti.segments.current.Load().end); {
		if err := ctx.Err(); err != nil {
			return 0, false, err
		}
		step, err := ti.segments.consistently(func(v *version) (untimedStep, error) {
			return ti.searchUntimed(v, at, at+min(size, to-at))
		})
		if step.found || err != nil {
			return max(step.next, from), step.found, err
		}
		at = step.next
		if step.batches < untimedStepLimit {
			size += min(size, to-at)
		}
	}
	return 0, false, nil
}

// searchUntimed searches the batches that end in [from, to).
func (ti *TimeIndex) searchUntimed(v *version, from, to id.Offset) (untimedStep, error) {
	timed := timedRange{v.gen, from, from}
	if known := ti.timed.Load(); known != nil && known.gen == v.gen && known.from <= from && from <= known.to {
		timed = *known
	}
	from, to = max(timed.to, v.start), min(to, v.end)
	step := untimedStep{next: max(from, to)}
	if from >= to {
		return step, nil
	}
	visit := func(b record.Batch) {
		step.batches++
		if !step.found && b.HasUntimedRecords() {
			step.next, step.found = max(b.BaseOffset(), v.start), true
		}
	}
	err := ti.reader.headers(v, from, to, visit, failOnCorruption)
	if step.found { // corruption behind it does not matter
		return step, nil
	}
	if err == nil {
		timed.to = to
		ti.timed.Store(&timed)
	}
	return step, err
}

// HasUntimed reports whether a segment has a batch without a timestamp, or is unreadable. It is
// false for a compacted segment, whose modification time does not reflect its records' age.
func (ti *TimeIndex) HasUntimed(base id.Offset) bool {
	v := ti.segments.current.Load()
	r := ti.reader.segment(v, v.find(base))
	if r.next <= ti.compaction.cleaned() {
		return false
	}
	isUntimed := func(b record.Batch) bool { return b.MaxTimestamp() == record.NoTimestamp }
	_, _, found, err := seek(r.log, 0, r.size, isUntimed)
	return found || err != nil
}
