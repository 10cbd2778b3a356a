package upload

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// This file decides which of a chain's records are sealed, and when the whole chain is replaced. It uploads
// nothing. Rewrites that can wait are subject to mayRewrite and consolidationDue (tail.go), and to hurried,
// which is true in the first pass and once the second has used its share of the time.

func logEnd(segments []tier.LocalSegment) id.Offset {
	if len(segments) == 0 {
		return 0
	}
	return segments[len(segments)-1].End
}

// estimate returns the approximate size of the local records in [from, to).
func (j *job) estimate(from, to id.Offset) (bytes int64) {
	for _, s := range j.local {
		if n := min(s.End, to) - max(s.Base, from, j.cut.Start); n > 0 {
			bytes += int64(float64(s.Bytes) * float64(n) / float64(s.End-s.Base))
		}
	}
	return bytes
}

func (j *job) age(sinceMs int64) time.Duration { return j.began.Sub(time.UnixMilli(sinceMs)) }

// readFrom raises an offset to the first one that c needs and the local log has.
func (j *job) readFrom(c *format.Chain, offset id.Offset) id.Offset {
	return max(offset, c.Start, j.cut.Start)
}

// sealTarget returns the offset below which c's records belong in segment objects. The stable records of the
// tier row always do. All stable records do once they fill half an object, once the tail is old, or at a
// consolidation if there are enough of them. A tiered partition also seals the local segments that have been
// rolled (cut.Sealed), so that they can be evicted.
func (j *job) sealTarget(c *format.Chain) id.Offset {
	required := min(j.row.End, j.cut.Stable)
	if !j.mayRewrite(c) {
		return required
	}
	stable := j.estimate(c.End, j.cut.Stable)
	for _, b := range c.Tail {
		if b.End <= j.cut.Stable {
			stable += b.Bytes
		}
	}
	full := stable >= int64(j.SegmentBytes/2)
	old := len(c.Tail) > 0 && j.age(c.TailSince) >= maxTailAge && !j.hurried()
	worthSealing := stable >= int64(min(minSegmentBytes, j.SegmentBytes/4))
	switch {
	case full, old, worthSealing && j.consolidationDue(c) && j.canSeal(c):
		return j.cut.Stable
	case j.cut.Tiered:
		return max(j.cut.Sealed, required)
	}
	return required
}

// objectLimit returns the offset at which a segment object must end. Those of a tiered partition
// end with the local segment, so that segment.bytes and segment.ms still govern retention.
func (j *job) objectLimit(base, target id.Offset) id.Offset {
	for _, s := range j.local {
		if j.cut.Tiered && s.End > base {
			return min(s.End, target)
		}
	}
	return target
}

// renewalDue reports whether to replace a chain whose records have since been compacted: it is
// twice the size of the log, keeps removed records for too long, or cannot get rid of its tail.
func (j *job) renewalDue(c *format.Chain) bool {
	if j.hasRemote() || c.End < j.cut.End {
		return false
	}
	if !j.canSeal(c) && j.sealTarget(c) > j.readFrom(c, c.Manifest.End) {
		return true
	}
	outgrown := c.Bytes() > 2*j.estimate(0, j.cut.End)+int64(j.SegmentBytes)
	return j.cut.Cleaned > max(c.Cleaned, c.Start) && (outgrown || j.age(c.Since) >= max(j.Retention, maxTailAge))
}
