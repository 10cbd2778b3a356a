package upload

import (
	"context"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// seal moves c's stable records to segment objects if that is due, and updates the manifest.
func (j *job) seal(ctx context.Context, c *format.Chain, stop func() bool) (err error) {
	// The records in [from, target) are due for sealing. canRead is false if the log lacks tombstones that c
	// needs, and hurried is true while work that can wait must do so.
	from := j.readFrom(c, c.Manifest.End)
	target := j.sealTarget(c)
	exists := c.Manifest.Key != ""
	tiered := j.mayBecomeRow(c) || j.hasRemote()

	// A new manifest is written for any of three reasons.
	mustCatchUpWithRow := from < j.row.End
	grows := target > from && j.canRead(c, from) && (mustCatchUpWithRow || !stop())
	shrinks := exists && c.Manifest.FirstEnd <= c.Start && !j.hurried() // its first segment has expired
	lacksProducers := exists && tiered && !c.Tiered

	c.Tiered = tiered && (exists || grows)
	if !grows && !shrinks && !lacksProducers {
		return nil
	}
	m := new(format.Manifest)
	if exists {
		m, err = format.ReadManifest(ctx, j.store, c.Manifest.Key)
		if err != nil {
			return err
		}
	}
	if grows {
		if err := j.appendSegments(ctx, c, m, from, target, stop); err != nil {
			return err
		}
	}
	needsProducers := tiered && (grows || lacksProducers)
	if needsProducers && m.End >= j.cut.Start {
		m.Producers, err = j.cut.Log.Producers(m.End)
		if err != nil {
			return err
		}
	}
	c.Manifest, err = format.WriteManifest(ctx, j.store, j.req.Round, *m, c.Start)
	if err != nil || !grows {
		return err
	}
	return j.trimTail(ctx, c)
}

// mayBecomeRow reports whether c's manifest may be committed as the partition's tier row.
func (j *job) mayBecomeRow(c *format.Chain) bool { return j.cut.Tiered && !j.revivesRecords(c) }

// appendSegments uploads the records in [from, to), or as many as stop allows, and adds them to m.
func (j *job) appendSegments(ctx context.Context, c *format.Chain, m *format.Manifest, from, to id.Offset, stop func() bool) error {
	epochs := j.appendEpochs(m.Epochs, from, to) // first: the reads confirm the leadership
	segments, err := j.uploadSegments(ctx, c, from, to, stop)
	if err != nil {
		return err
	}
	m.Segments = append(m.Segments, segments...)
	m.End = segments[len(segments)-1].End
	m.Epochs = slices.DeleteFunc(epochs, func(e format.Epoch) bool { return e.Start >= m.End })
	m.Producers = nil // they were as of the former end
	return nil
}

// trimTail makes the tail begin exactly at the end of the segments.
func (j *job) trimTail(ctx context.Context, c *format.Chain) error {
	c.Tail = endingAbove(c.Tail, c.Manifest.End)
	c.TailSince = j.began.UnixMilli()
	if len(c.Tail) == 0 || c.Tail[0].Base >= c.Manifest.End {
		return nil
	}
	rest, err := j.packRange(ctx, c, c.Manifest.End, c.Tail[0].End, func() bool { return false })
	c.Tail = slices.Concat(rest, c.Tail[1:])
	return err
}

// appendEpochs adds the leader epochs that begin in [from, to).
func (j *job) appendEpochs(epochs []format.Epoch, from, to id.Offset) []format.Epoch {
	for from < to {
		epoch := j.cut.Log.EpochAt(from)
		if n := len(epochs); epoch >= 0 && (n == 0 || epochs[n-1].Epoch < epoch) {
			epochs = append(epochs, format.Epoch{Epoch: epoch, Start: from})
		}
		length := sort.Search(int(to-from), func(i int) bool { return j.cut.Log.EpochAt(from+id.Offset(i)) > epoch })
		from += id.Offset(max(length, 1))
	}
	return epochs
}

// uploadSegments stores at least one segment object, and reads the next while earlier ones upload.
// It does not stop below the tier row's end, because only a longer manifest can replace the row's.
func (j *job) uploadSegments(ctx context.Context, c *format.Chain, from, to id.Offset, stop func() bool) (segments []format.Segment, _ error) {
	var puts sync.WaitGroup
	var failure atomic.Pointer[error]
	for from < to && failure.Load() == nil {
		mayStop := len(segments) > 0 && from >= j.row.End
		if mayStop && stop() {
			break
		}
		object, release := j.newSegment()
		segment, err := j.fillSegment(ctx, c, object, from, j.objectLimit(from, to))
		if err != nil {
			failure.Store(&err)
			release()
			break
		}
		puts.Go(func() {
			if err := j.store.Put(ctx, object.Key, object.Data); err != nil {
				failure.Store(&err)
			}
			release()
		})
		segments = append(segments, segment)
		from = segment.End
	}
	puts.Wait()
	if err := failure.Load(); err != nil {
		return nil, *err
	}
	return segments, nil
}

// fillSegment appends blocks to o, starting at from, until it reaches to, o is full or the budget is spent.
func (j *job) fillSegment(ctx context.Context, c *format.Chain, o *format.Object, from, to id.Offset) (s format.Segment, _ error) {
	size := min(j.estimate(from, to), int64(j.SegmentBytes))
	o.Data = slices.Grow(o.Data, int(size+min(size, 2*blockCapacity)))
	for from < to && len(o.Data) < j.SegmentBytes {
		in, err := j.readBlock(ctx, c, from, to, o.Data[len(o.Data):])
		if err != nil {
			return s, err
		}
		b, err := o.Add(from, in)
		if err != nil {
			return s, err
		}
		s = s.With(b)
		from = b.End
		if j.overBudget() { // a low quota must not prolong the round
			break
		}
	}
	return s, nil
}
