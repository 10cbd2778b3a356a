package format

import (
	"context"
	"iter"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// Chain is the backup of one partition: the offsets [Start, End). Those below Manifest.End are in
// segment objects, and the rest in Tail. The zero Chain is an empty partition.
type Chain struct {
	// Start is the log start offset that clients see. It may lie inside a batch, and above
	// Manifest.End.
	Start     id.Offset      `json:"start"`
	End       id.Offset      `json:"end"`
	LastEpoch id.LeaderEpoch `json:"lastEpoch"` // of the record before End, or -1
	Manifest  ManifestRef    `json:"manifest,omitzero"`
	Tail      []Block        `json:"tail,omitempty"`
	// Tiered means that a restore makes Manifest the tier row, and downloads only Tail. The row in
	// the point's snapshot is older, and its objects are not retained.
	Tiered bool `json:"tiered,omitempty"`
	// Partial means that the chain ends before the point's barrier.
	Partial bool `json:"partial,omitempty"`
	// ReplacedBy and DeletesFrom are the highest results of tier.Log.Compaction for the records. Compaction
	// may have dropped records in favor of later ones below ReplacedBy, and may have dropped tombstones and
	// transaction markers below DeletesFrom.
	ReplacedBy  id.Offset `json:"replacedBy,omitempty"`
	DeletesFrom id.Offset `json:"deletesFrom,omitempty"`

	// The remaining fields serve only the next upload.

	// LeaderEpoch is the latest epoch in which the chain was known to match the leader's log.
	LeaderEpoch id.LeaderEpoch `json:"leaderEpoch,omitempty"`
	LastCRC     uint32         `json:"lastCrc,omitempty"`   // of the last batch, or 0
	Since       int64          `json:"since,omitempty"`     // when the chain was begun
	TailSince   int64          `json:"tailSince,omitempty"` // when the oldest part of Tail was uploaded
	// Tail blocks that end above MergedEnd are still in the packs of their rounds. The oldest was
	// uploaded at UnmergedSince.
	MergedEnd     id.Offset `json:"mergedEnd,omitempty"`
	UnmergedSince int64     `json:"unmergedSince,omitempty"`
	// Cleaned is an offset below which no tombstone deletes a record of the chain.
	Cleaned id.Offset `json:"cleaned,omitempty"`
	// RowLostAt is the local log start offset while a metadata recovery has left the evicted
	// records without a tier row, and otherwise 0.
	RowLostAt id.Offset `json:"rowLostAt,omitempty"`
	// Draft is an unfinished replacement for this chain. Restores ignore it.
	Draft *Chain `json:"draft,omitempty"`
}

// TailBytes returns the size of the batches in Tail.
func (c *Chain) TailBytes() (n int64) {
	for _, b := range c.Tail {
		n += b.Bytes
	}
	return n
}

// Bytes returns the size of all batches, including some below Start.
func (c *Chain) Bytes() int64 { return c.Manifest.Bytes + c.TailBytes() }

// Blocks yields, in order, the blocks that end above both from and Start. A manifest or page that
// cannot be read yields an error with its Span, after which the caller may continue.
func (c *Chain) Blocks(ctx context.Context, s store.Store, from id.Offset) iter.Seq2[Block, error] {
	from = max(from, c.Start)
	return func(yield func(Block, error) bool) {
		each := func(blocks []Block) bool {
			for _, b := range blocks {
				if b.End > from && !yield(b, nil) {
					return false
				}
			}
			return true
		}
		for segment, err := range c.segments(ctx, s, from) {
			if err != nil && !yield(Block{Span: segment.Span}, err) || !each(segment.Blocks) {
				return
			}
		}
		each(c.Tail)
	}
}

func (c *Chain) segments(ctx context.Context, s store.Store, from id.Offset) iter.Seq2[Segment, error] {
	return func(yield func(Segment, error) bool) {
		if c.Manifest.Key == "" || c.Manifest.End <= from {
			return
		}
		m, err := ReadManifest(ctx, s, c.Manifest.Key)
		if err != nil {
			yield(Segment{Span: c.Manifest.Span}, err)
			return
		}
		m.From(ctx, s, from)(yield)
	}
}
