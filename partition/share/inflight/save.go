package inflight

import (
	"encoding/binary"
	"errors"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Saved is the persistent state. Records holds two uvarints for each run from Start on: its length,
// and then 1 if it is done or else twice its delivery count. Acquired records are saved as they
// were before the acquisition. A trailing run without deliveries is omitted.
// The metadata state machine truncates Records after a loss, so the encoding must not change.
type Saved struct {
	Start   id.Offset
	Records []byte
	Done    int64 // number of done offsets in Records
}

var errSaved = errors.New("stored share partition state is corrupt")

// Save encodes the state that the next leader needs.
func (r *Records) Save() Saved {
	s := Saved{Start: r.start}
	var length, last uint64 // the length and encoded state of the run that flush writes next
	known := 0              // bytes of s.Records up to the last run that is done or has deliveries
	flush := func() {
		if length > 0 {
			s.Records = binary.AppendUvarint(binary.AppendUvarint(s.Records, length), last)
			if last != 0 {
				known = len(s.Records)
			}
		}
	}
	for i := range r.runs {
		x := &r.runs[i]
		fate := uint64(2 * x.deliveries)
		switch x.status {
		case acquired:
			fate -= 2 // the delivery in progress does not count
		case done:
			fate = 1
			s.Done += int64(x.count())
		}
		if fate != last {
			flush()
			length, last = 0, fate
		}
		length += uint64(x.count())
	}
	flush()
	s.Records = s.Records[:known]
	return s
}

// Load returns the records as they were saved.
func Load(s Saved) (*Records, error) {
	r := New(s.Start)
	for at, rest := s.Start, s.Records; len(rest) > 0; {
		length, n := binary.Uvarint(rest)
		if n <= 0 || length == 0 || length > 1<<62-uint64(at) {
			return nil, errSaved
		}
		fate, m := binary.Uvarint(rest[n:])
		if m <= 0 || fate > 1<<31 {
			return nil, errSaved
		}
		rest = rest[n+m:]
		x := run{first: at, last: at + id.Offset(length) - 1, deliveries: int(fate / 2)}
		if fate%2 == 1 {
			x.status, x.deliveries = done, 0
		}
		r.runs = append(r.runs, x)
		at = x.last + 1
	}
	r.coalesce()
	return r, nil
}
