package conversion

import "math"

// maxRatio bounds what conversion does to any message: an empty one grows from 26 to 68 bytes.
const maxRatio = 3

// Ratio says that records which take Kafka bytes in their old format take Converted bytes in format 2.
// Migrations up to version 0.11.0 stored it, and it scales retention.bytes up to feature level 12. The zero
// value scales nothing.
type Ratio struct {
	Kafka, Converted int64
	// Published means that a migration up to version 0.10.0 made Converted the topic's own retention.bytes,
	// and asked the operator to adopt it. An own limit may therefore be scaled already.
	Published bool
}

// IsValid reports whether r scales a limit up.
func (r Ratio) IsValid() bool { return 0 < r.Kafka && r.Kafka < r.Converted }

// Scale returns the bytes that a partition may store under a retention.bytes, which is the topic's own or
// inherited.
//
// Invariants: the result is at least limit, and a lower limit never has a higher result.
func (r Ratio) Scale(limit int64, own bool) int64 {
	if !r.IsValid() || limit <= 0 {
		return limit
	}
	scaled := math.Ceil(float64(limit) * float64(r.Converted) / float64(r.Kafka))
	// A published limit also had to hold a partition's excess over it, which does not rise with the limit.
	most := max(float64(r.Converted), maxRatio*float64(limit))
	if r.Published && own {
		most = float64(r.Converted)
	}
	scaled = min(scaled, most)
	if scaled >= math.MaxInt64 {
		return math.MaxInt64
	}
	return max(int64(scaled), limit)
}
