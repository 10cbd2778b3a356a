package upload

import (
	"context"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// A slow partition's records are uploaded twice: to the pack of their round, and within an hour to
// a segment object. That second step, consolidation, empties the tail of blocks in round packs. A
// tail that is too small for a segment object is merged into a pack of such tails instead, so that
// it does not keep other partitions' records from being deleted.
const (
	// Of older recovery points, only the last of each hour is kept. Tails are consolidated
	// consolidationLead before the hour ends, so that this point retains few packs.
	consolidationPeriod = time.Hour
	consolidationLead   = 10 * time.Minute
	minConsolidationAge = 5 * time.Minute
	// maxUnmergedBlocks triggers consolidation when rounds are frequent. Every point lists the tail.
	maxUnmergedBlocks = 64
	// minSegmentBytes is the smallest tail that is worth a segment object and a manifest per hour.
	minSegmentBytes = 128 << 10
	// maxTailAge bounds how long a merged tail keeps its pack from being deleted.
	maxTailAge = 24 * time.Hour

	// Listing a block in an hour's points costs about as much as uploading tinyBlockBytes. Smaller
	// uploads are therefore merged with the preceding blocks at once, up to tinyMergeBytes.
	tinyBlockBytes = 2 << 10
	tinyMergeBytes = 16 << 10
	// Such blocks shrink by at least mergeFactor from one to the next, down to mergeFloor bytes.
	mergeFactor = 4
	mergeFloor  = 256

	// overdueFactor is how far a tail may outgrow its limits while new records use up every round.
	overdueFactor = 4
)

// unmerged returns the tail blocks that are still in the packs of the rounds that first uploaded them.
func unmerged(c *format.Chain) []format.Block { return endingAbove(c.Tail, c.MergedEnd) }

// mayRewrite reports whether c's tail may be uploaded again now. During the first pass that is
// allowed only if it adds little to the new records, or cannot wait any longer.
// j.estimate gives the size of the local records in a range, and j.rewriting is true in the second pass.
func (j *job) mayRewrite(c *format.Chain) bool {
	return j.rewriting() || c.TailBytes() <= j.estimate(c.End, j.cut.End)/4 || j.overdue(c)
}

// overdue reports whether postponed rewrites have let c's tail grow too far. A tail enlarges every
// point, and its records cannot be evicted.
func (j *job) overdue(c *format.Chain) bool {
	return len(unmerged(c)) >= overdueFactor*maxUnmergedBlocks || c.TailBytes() >= overdueFactor*int64(j.SegmentBytes)
}

// consolidationDue reports whether c has too many unmerged blocks, or has one from before the latest hourly
// consolidation time and the round has time to spare.
func (j *job) consolidationDue(c *format.Chain) bool {
	blocks := len(unmerged(c))
	boundary := j.began.Add(consolidationLead).Truncate(consolidationPeriod).Add(-consolidationLead)
	scheduled := c.UnmergedSince < boundary.UnixMilli() && j.age(c.UnmergedSince) >= minConsolidationAge
	return blocks >= maxUnmergedBlocks || (blocks > 0 && scheduled && !j.hurried())
}

// canSeal reports whether the log still has every tombstone that replacing c's tail requires.
func (j *job) canSeal(c *format.Chain) bool { return j.canRead(c, j.readFrom(c, c.Manifest.End)) }

// appendToTail packs the records between c's end and the cut, or until stop returns true.
func (j *job) appendToTail(ctx context.Context, c *format.Chain, stop func() bool) error {
	kept, end := len(c.Tail), c.End
	switch added := j.estimate(c.End, j.cut.End); {
	case !j.canSeal(c): // only merging keeps this tail short
		kept = j.keptBlocks(c, kept, added, format.BlockBytes)
	case added < tinyBlockBytes:
		kept = j.keptBlocks(c, kept, added, tinyMergeBytes)
	}
	if len(unmerged(c)) == 0 {
		c.UnmergedSince = j.began.UnixMilli()
	}
	// The upload may stop only after it has passed the former end, or the chain would lose records.
	return j.repack(ctx, c, kept, func() bool { return c.End > end && stop() })
}

// mergeTail consolidates the blocks that were not sealed. c must end at the cut. At most one full
// block is uploaded again, because a long open transaction can leave a tail of any size.
func (j *job) mergeTail(ctx context.Context, c *format.Chain) error {
	kept, merged := len(c.Tail), int64(0)
	for _, b := range slices.Backward(unmerged(c)) {
		if merged+b.Bytes > format.BlockBytes || !j.canRead(c, b.Base) {
			break
		}
		kept, merged = kept-1, merged+b.Bytes
	}
	c.MergedEnd = c.End
	return j.repack(ctx, c, j.keptBlocks(c, kept, merged, tinyMergeBytes), func() bool { return false })
}

// keptBlocks returns how many of the first n tail blocks stay when the bytes that follow them are
// uploaded. The others join that upload, up to limit bytes, which keeps their number logarithmic.
func (j *job) keptBlocks(c *format.Chain, n int, following, limit int64) int {
	for merged := max(following, mergeFloor); n > 0; n-- {
		b := c.Tail[n-1]
		if b.Bytes > mergeFactor*merged || b.Bytes+merged > limit || !j.canRead(c, b.Base) {
			break
		}
		merged += b.Bytes
	}
	return n
}

// repack replaces all but the first kept tail blocks with the log's records up to the cut. stop
// must not return true before the replaced blocks have been read again.
func (j *job) repack(ctx context.Context, c *format.Chain, kept int, stop func() bool) error {
	from := c.End
	if kept < len(c.Tail) {
		from = c.Tail[kept].Base
	}
	if kept == 0 {
		c.TailSince = j.began.UnixMilli()
	}
	blocks, err := j.packRange(ctx, c, from, j.cut.End, stop)
	c.End = j.readFrom(c, c.End)
	c.Tail = slices.Concat(c.Tail[:kept], blocks)
	return err
}
