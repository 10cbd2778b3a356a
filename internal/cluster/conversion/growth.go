// Package conversion accounts for the bytes that records gain because they are stored in message format 2, where
// Kafka would store format 0 or 1. Retention does not count a partition's Growth, so that retention.bytes keeps
// the records that Kafka would keep. The package is pure.
package conversion

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// maxSteps bounds the metadata of a partition. A merged step has at most 2/maxSteps of the growth.
const maxSteps = 32

// Step is the growth of the records below End that no earlier step covers.
type Step struct {
	End   id.Offset `json:"end"`
	Bytes int64     `json:"bytes"`
}

// Growth describes one partition. A step counts in full until its last record is deleted, so the
// growth is never underestimated, however it is distributed and wherever a replica has rolled.
//
// Invariants: the ends ascend, and a Growth is never modified.
type Growth []Step

// End returns the offset up to which g describes the partition.
func (g Growth) End() id.Offset {
	if len(g) == 0 {
		return 0
	}
	return g[len(g)-1].End
}

// From returns an upper bound for the growth of the records from an offset on.
func (g Growth) From(offset id.Offset) (bytes int64) {
	for _, s := range g {
		if s.End > offset {
			bytes += s.Bytes
		}
	}
	return bytes
}

// Span is the growth of the records at the offsets [From, To).
type Span struct {
	From  id.Offset `json:"from"`
	To    id.Offset `json:"to"`
	Bytes int64     `json:"bytes"`
}

// After returns the share of s that lies at or above an offset.
func (s Span) After(offset id.Offset) Span {
	switch {
	case offset >= s.To:
		return Span{}
	case offset <= s.From:
		return s
	}
	share := float64(s.To-offset) / float64(s.To-s.From)
	return Span{offset, s.To, int64(float64(s.Bytes) * share)}
}

// IsEmpty reports whether s covers no offset.
func (s Span) IsEmpty() bool { return s.To <= s.From }

// With adds the part of a span that g does not describe yet. Records that have shrunk count as unchanged.
func (g Growth) With(s Span) Growth {
	s = s.After(g.End())
	if s.IsEmpty() {
		return g
	}
	next := append(slices.Clip(g), Step{s.To, max(s.Bytes, 0)})
	if len(next) <= maxSteps {
		return next
	}
	// Merge the two adjacent steps with the least growth. The later end remains, so From stays an upper
	// bound.
	pair := func(i int) int64 { return next[i].Bytes + next[i+1].Bytes }
	least := 0
	for i := range len(next) - 1 {
		if pair(i) < pair(least) {
			least = i
		}
	}
	next[least+1].Bytes = pair(least)
	return slices.Delete(next, least, least+1)
}

// Covers reports whether g has at least the growth of other from every offset on.
func (g Growth) Covers(other Growth) bool {
	return !slices.ContainsFunc(other, func(s Step) bool { return g.From(s.End-1) < other.From(s.End-1) })
}

// Max combines two descriptions of the same records. The result covers both, and its total is the larger of theirs.
func (g Growth) Max(other Growth) (combined Growth) {
	if g.Covers(other) {
		return g
	}
	var ends []id.Offset
	for _, s := range slices.Concat(g, other) {
		ends = append(ends, s.End)
	}
	slices.Sort(ends)
	from := func(offset id.Offset) int64 { return max(g.From(offset), other.From(offset)) }
	for _, end := range ends {
		combined = combined.With(Span{combined.End(), end, from(combined.End()) - from(end)})
	}
	return combined
}

// Capped returns g with a total of at most bytes. The oldest steps lose their growth first.
func (g Growth) Capped(bytes int64) Growth {
	capped := slices.Clone(g)
	for i, s := range slices.Backward(g) {
		capped[i].Bytes = min(s.Bytes, bytes)
		bytes -= capped[i].Bytes
	}
	return capped
}

// Retained returns the growth of a log whose records below start have been deleted.
func (g Growth) Retained(start id.Offset) Growth {
	i := slices.IndexFunc(g, func(s Step) bool { return s.End > start })
	if i < 0 {
		return nil
	}
	return g[i:]
}

// Truncated returns the growth of a log whose records from end on have been removed.
func (g Growth) Truncated(end id.Offset) Growth {
	i := slices.IndexFunc(g, func(s Step) bool { return s.End >= end })
	switch {
	case end <= 0:
		return nil
	case i < 0:
		return g
	}
	return append(slices.Clip(g[:i]), Step{end, g[i].Bytes})
}
