package upload

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// blockCapacity holds a typical block with its trailer.
const blockCapacity = 1 << 20

// maxAgeLoss limits how much younger a record without a timestamp becomes by sharing a block, and so
// a file time, with later segments.
const maxAgeLoss = time.Second

var blockBuffers = sync.Pool{New: func() any { return new([blockCapacity]byte) }}

// extend returns c without expired records, and with the log's records up to the cut or until stop
// returns true.
func (j *job) extend(ctx context.Context, c format.Chain, stop func() bool) (format.Chain, error) {
	c.Start = max(c.Start, j.start)
	c.End, c.Tail = max(c.End, c.Start), endingAbove(c.Tail, c.Start)
	c.MergedEnd = min(c.MergedEnd, c.End) // resume may have dropped the tail
	if c.Manifest.End <= c.Start {
		c.Manifest = format.ManifestRef{Base: c.Start, End: c.Start, LastEpoch: -1}
	}
	// canRead is false if compaction has removed tombstones from that offset on which c needs.
	if c.End < j.cut.End && !j.canRead(&c, c.End) {
		return c, errTombstonesGone
	}
	err := j.seal(ctx, &c, stop)
	if err != nil || stop() {
		return c, err
	}
	// A chain that reaches the cut may instead be consolidated: its recent tail blocks are uploaded again as fewer
	// ones, so that the packs of their rounds can be deleted (tail.go).
	if c.End < j.cut.End {
		err = j.appendToTail(ctx, &c, stop)
	} else if j.mayRewrite(&c) && j.consolidationDue(&c) {
		err = j.mergeTail(ctx, &c)
	}
	return c, err
}

func endingAbove(blocks []format.Block, offset id.Offset) []format.Block {
	if i := slices.IndexFunc(blocks, func(b format.Block) bool { return b.End > offset }); i >= 0 {
		return blocks[i:]
	}
	return nil
}

// packRange adds the records in [from, to) to the pack.
func (j *job) packRange(ctx context.Context, c *format.Chain, from, to id.Offset, stop func() bool) (blocks []format.Block, _ error) {
	buf := blockBuffers.Get().(*[blockCapacity]byte)
	defer blockBuffers.Put(buf)
	for from = j.readFrom(c, from); from < to && !stop(); {
		in, err := j.readBlock(ctx, c, from, to, buf[:0])
		if err != nil {
			return nil, err
		}
		b, err := j.addToPack(ctx, from, in)
		if err != nil {
			return nil, err
		}
		blocks, from = append(blocks, b), b.End
	}
	return blocks, nil
}

// readBlock reads the contents of a block for c, and updates c's end and bounds of compaction.
func (j *job) readBlock(ctx context.Context, c *format.Chain, from, to id.Offset, buf []byte) (tier.Batches, error) {
	out, epoch, err := j.readBatches(from, to, buf)
	if err != nil {
		return out, err
	}
	if !j.canRead(c, from) {
		return out, errTombstonesGone
	}
	replacedBy, deletesFrom := j.compaction()
	c.ReplacedBy, c.DeletesFrom = max(c.ReplacedBy, replacedBy), max(c.DeletesFrom, deletesFrom)
	// c.Cleaned is the offset below which no tombstone deletes a record of c. The new records may be deleted by
	// any tombstone that compaction has not processed yet.
	c.Cleaned = min(c.Cleaned, max(from, j.cut.Cleaned))
	c.Since = cmp.Or(c.Since, j.began.UnixMilli())
	if out.End >= c.End {
		c.End, c.LastEpoch, c.LastCRC = out.End, epoch, lastCRC(out.Data)
	}
	return out, j.throttle(ctx, len(out.Data))
}

// readBatches fills buf from as many local segments as needed, and returns the last leader epoch.
func (j *job) readBatches(from, to id.Offset, buf []byte) (tier.Batches, id.LeaderEpoch, error) {
	out, limit := tier.Batches{Data: buf, End: from}, min(format.BlockBytes, j.SegmentBytes)
	var firstModTime int64
	for out.End < to && len(out.Data) <= limit/2 {
		room := limit - len(out.Data)
		in, err := j.cut.Log.Read(out.End, to, room, out.Data[len(out.Data):])
		if err != nil {
			return out, 0, err
		}
		// Read returns one batch even if it exceeds the limit. Such a batch begins the next block.
		if len(in.Data) > room && len(out.Data) > 0 {
			break
		}
		if in.ModTime-firstModTime > maxAgeLoss.Milliseconds() && hasUntimed(out.Data) {
			break
		}
		firstModTime = cmp.Or(firstModTime, in.ModTime)
		// A transaction that spans several reads is reported by each, and must be listed only once.
		for _, a := range in.Aborted {
			if out.End == from || a.First >= out.End || !slices.Contains(out.Aborted, a) {
				out.Aborted = append(out.Aborted, a)
			}
		}
		out.Data, out.End, out.ModTime = append(out.Data, in.Data...), in.End, max(out.ModTime, in.ModTime)
	}
	return out, j.cut.Log.EpochAt(out.End - 1), nil
}

// hasUntimed reports whether a batch lacks a timestamp.
func hasUntimed(batches []byte) bool {
	for b, rest, err := record.Next(batches); err == nil; b, rest, err = record.Next(rest) {
		if b.MaxTimestamp() == record.NoTimestamp {
			return true
		}
	}
	return false
}
