package upload

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// This file replaces the objects in Task.Lost with new uploads from the local log. j.start is the log start offset
// that clients see, and j.cut.Start the first offset on disk, so the records between them are evicted. j.row is
// the tier row, and hasRemote means that it has records.

func (j *job) isLost(key string) bool { return slices.Contains(j.Lost, key) }

// preferRepairedRow returns the chain of the tier row if that covers the same offsets as c's manifest
// and has lost fewer of them, and otherwise c. A round commits the row before it writes the point, so
// a failure between the two leaves a repair in the row alone. Continuing c would undo that repair.
func (j *job) preferRepairedRow(ctx context.Context, c format.Chain) (format.Chain, error) {
	rowIsAlternative := j.hasRemote() && c.Manifest.End == j.row.End && c.Manifest.Key != j.row.Manifest
	if !rowIsAlternative {
		return c, nil
	}
	lostInChain, err := j.lostOffsets(ctx, c.Manifest)
	if err != nil {
		return c, err
	}
	lostInRow, err := j.lostOffsets(ctx, format.ManifestRef{Key: j.row.Manifest, Base: j.row.Start, End: j.row.End})
	if err != nil || lostInRow >= lostInChain {
		return c, err
	}
	return j.chainOfRow(ctx)
}

// lostOffsets counts the offsets of a manifest that are in lost objects, or whose index is lost.
func (j *job) lostOffsets(ctx context.Context, m format.ManifestRef) (count id.Offset, _ error) {
	c := format.Chain{Start: j.start, Manifest: m}
	for b, err := range c.Blocks(ctx, j.store, j.start) {
		if err != nil && !format.IsLost(err) {
			return 0, err
		}
		if err != nil || j.isLost(b.Key) {
			count += b.End - max(b.Base, j.start)
		}
	}
	return count, nil
}

// repair returns c without the lost objects whose records are still on disk. References to evicted
// records always stay, because an operator may put their objects back.
func (j *job) repair(ctx context.Context, c format.Chain) (format.Chain, error) {
	c.Draft = nil // it may share the lost objects
	replacedBy, deletesFrom := j.compaction()
	if compacted := max(replacedBy, deletesFrom, c.ReplacedBy) > 0; compacted && !j.hasRemote() {
		return j.emptyChain(), nil // the log may lack tombstones that the rest of the chain needs
	}
	if slices.ContainsFunc(c.Tail, func(b format.Block) bool { return j.isLost(b.Key) }) {
		c = withoutTail(c)
	}
	if c.Manifest.Key == "" {
		return c, nil
	}
	m, err := format.ReadManifest(ctx, j.store, c.Manifest.Key)
	if err != nil {
		return c, err
	}
	uploaded := false
	changed, err := m.Replace(ctx, j.store, j.req.Round, max(j.start, j.cut.Start), j.isLost, func(lost format.Segment) ([]format.Segment, error) {
		if uploaded && j.overBudget() {
			return nil, nil // the next round continues
		}
		segments, err := j.uploadAgain(ctx, c, lost)
		uploaded = uploaded || len(segments) > 0
		return segments, err
	})
	if err != nil || !changed {
		return c, err
	}
	if nowReplacedBy, nowDeletesFrom := j.compaction(); nowReplacedBy != replacedBy || nowDeletesFrom != deletesFrom {
		return j.emptyChain(), nil // the log was compacted meanwhile
	}
	c.Manifest, err = format.WriteManifest(ctx, j.store, j.req.Round, *m, j.start)
	return c, err
}

// uploadAgain returns the segments that replace a lost one, or none if no block of it is on disk.
func (j *job) uploadAgain(ctx context.Context, c format.Chain, lost format.Segment) (segments []format.Segment, _ error) {
	from := max(lost.Base, j.start)
	// Blocks that begin below the local log cannot be read again, so they keep naming the lost object.
	if from < j.cut.Start {
		var evicted format.Segment
		for _, b := range lost.Blocks {
			if b.Base < j.cut.Start {
				evicted = evicted.With(b)
			}
		}
		if len(evicted.Blocks) == len(lost.Blocks) {
			return nil, nil
		}
		segments, from = append(segments, evicted), evicted.End
	}
	fresh, err := j.uploadSegments(ctx, &c, from, lost.End, func() bool { return false })
	if errors.Is(err, errTombstonesGone) {
		err = fmt.Errorf("the log was compacted during a repair: %w", err)
	}
	return append(segments, fresh...), err
}

// canFallBack reports whether the task's earlier manifest has every evicted record and matches the
// log, so that the two together can replace a lost manifest.
func (j *job) canFallBack() bool {
	m := j.Fallback
	coversEvicted := m.Key != "" && m.Base <= j.start && m.End >= j.cut.Start
	return j.hasRemote() && !j.mirrored && coversEvicted && m.End <= j.row.End && j.hasRecord(m.End-1, m.LastEpoch)
}

func withoutTail(c format.Chain) format.Chain {
	c.End, c.LastEpoch, c.LastCRC, c.Tail, c.Draft = c.Manifest.End, c.Manifest.LastEpoch, 0, nil, nil
	return c
}
