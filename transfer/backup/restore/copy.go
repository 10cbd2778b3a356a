package restore

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// window is the number of blocks that one download requests at once.
const window = 4

const skipRemedy = "run the restore command again with --skip-corrupt to restore the other records"

// copier is one attempt to copy a chain to a replica.
type copier struct {
	*Downloader
	key    state.TopicIDPartition
	origin *state.TopicRestore
	source *format.Chain
	to     tier.RestoreSink

	from    id.Offset // where this attempt began
	buffers [window][]byte
	skipped format.Span // consecutive blocks that the replica has yet to skip, or zero
}

// pendingBlock is a block to copy. If its index is unreadable, it has only a Span and an error.
type pendingBlock struct {
	format.Block
	err error
}

// run copies the chain to the replica, whose local log begins at start. That is above the chain's start for a
// partition that stays tiered. The replica decides where the copy resumes after an earlier attempt.
func (c *copier) run(ctx context.Context, start id.Offset) (err error) {
	base := tier.RestoreBase{Start: start, EpochBefore: -1, ReplacedBy: c.source.ReplacedBy, DeletesFrom: c.source.DeletesFrom}
	if start > c.source.Start { // the segment objects stay remote
		base.EpochBefore = c.source.Manifest.LastEpoch
		if m, err := format.ReadManifest(ctx, c.store, c.source.Manifest.Key); err == nil {
			base.Producers = m.Producers
		} else if err := c.checkSkippable(c.source.Manifest.Span, err); err != nil {
			return err
		}
	} else if start == c.source.End {
		base.EpochBefore = c.source.LastEpoch
	} else if c.origin.SkipCorrupt {
		if err := c.replaceLostManifest(ctx); err != nil {
			return err
		}
	}
	if c.from, err = c.to.Begin(base); err != nil {
		return err
	}
	var blocks []pendingBlock
	for b, err := range c.source.Blocks(ctx, c.store, c.from) {
		if b.Bytes > 0 || err != nil {
			blocks = append(blocks, pendingBlock{b, err})
		}
		if len(blocks) == window || err != nil {
			if err := c.copyBlocks(ctx, blocks); err != nil {
				return err
			}
			blocks = blocks[:0]
		}
	}
	if err := c.copyBlocks(ctx, blocks); err != nil {
		return err
	}
	return c.finishGap(ctx, true)
}

// copyBlocks reads blocks in parallel, and appends them in order.
func (c *copier) copyBlocks(ctx context.Context, blocks []pendingBlock) error {
	err := parallel.For(ctx, len(blocks), window, func(ctx context.Context, i int) error {
		if b := &blocks[i]; b.err == nil {
			c.buffers[i], _, b.err = format.ReadBlock(ctx, c.store, b.Block, c.buffers[i])
		}
		return nil
	})
	for i := 0; i < len(blocks) && err == nil; i++ {
		err = c.copyBlock(ctx, blocks[i], c.buffers[i])
	}
	return err
}

// copyBlock appends a block, or adds it to the gap.
func (c *copier) copyBlock(ctx context.Context, b pendingBlock, batches []byte) error {
	inCommittedGap := slices.ContainsFunc(c.view().RestoreGaps(c.key.Topic, c.key.Partition), func(g *state.RestoreGap) bool {
		return g.From <= max(b.Base, c.from) && b.End <= g.To
	})
	switch {
	case inCommittedGap:
		// Another replica or an earlier attempt gave these offsets up. All replicas must skip the same ones,
		// even if the block is readable now.
	case b.err != nil:
		if err := c.checkSkippable(b.Span, b.err); err != nil {
			return err
		}
	default:
		// A gap needs an offset for the marker of each open transaction. If it is too small for them, this
		// intact block is given up too.
		if err := c.finishGap(ctx, false); err == nil {
			return c.to.Append(batches, b.ModTime)
		} else if !errors.Is(err, tier.ErrGapTooSmall) {
			return err
		}
	}
	c.skipped = c.skipped.Join(b.Span)
	return nil
}

// checkSkippable returns nil if a span that failed to load may be given up. An outage never allows that.
func (c *copier) checkSkippable(span format.Span, cause error) error {
	switch {
	case !format.IsLost(cause):
		return cause
	case c.origin.SkipCorrupt:
		return nil
	}
	what := "corrupt"
	if errors.Is(cause, store.ErrNotFound) {
		what = "missing"
	}
	object := "an object"
	if e, ok := errors.AsType[*format.ObjectError](cause); ok {
		object = e.Key
	}
	return fmt.Errorf("offsets %d to %d are unreadable, because %s is %s: put it back from a copy of the bucket, or %s",
		max(span.Base, c.source.Start), span.End-1, object, what, skipRemedy)
}

// finishGap has the replica skip c.skipped. last means that no block follows.
func (c *copier) finishGap(ctx context.Context, last bool) (err error) {
	if c.skipped == (format.Span{}) {
		return nil
	}
	// In an unmounted directory every object is missing, and nothing is lost.
	if err := c.store.ReadAt(ctx, c.origin.Point, make([]byte, 1), 0); err != nil {
		return fmt.Errorf("no records are skipped while the recovery point itself is unreadable: %w", err)
	}
	gap := tier.RestoreGap{From: max(c.skipped.Base, c.from), To: c.skipped.End, ModTime: c.skipped.ModTime, Last: last}
	if gap.Aborted, gap.AbortedComplete, err = c.abortedBefore(ctx, gap.From); err != nil {
		return err
	}
	if err := c.to.Skip(ctx, gap); err != nil {
		return err
	}
	c.skipped = format.Span{}
	return nil
}

// abortedBefore returns the aborted transactions of the block that ends at an offset. Only segment
// objects list all of them, because a pack may be written before a transaction ends.
func (c *copier) abortedBefore(ctx context.Context, offset id.Offset) (aborted []tier.RemoteAbort, complete bool, _ error) {
	for b, err := range c.source.Blocks(ctx, c.store, offset-1) {
		if b.End > offset {
			break
		}
		if err == nil {
			_, aborted, err = format.ReadBlock(ctx, c.store, b, nil)
		}
		if err != nil && !format.IsLost(err) {
			return nil, false, err
		}
		complete = err == nil && b.Bytes > 0 && path.Ext(b.Key) == "."+string(format.SegmentKind)
	}
	return aborted, complete, nil
}
