package upload

import (
	"context"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/archive/internal/format"
	"github.com/barnabas-mq/barnabas/internal/id"
)

// seal moves c's stable records to segment objects if that is due, and updates the manifest.
func (j *job) seal(ctx context.Context, c *format.Chain, stop func() bool) (err error) {
	from, target := j.readFrom(c, c.Manifest.End), j.sealTarget(c)
	tiered, exists := j.cut.Tiered && !j.revivesRecords(c) || j.hasRemote(), c.Manifest.Key != ""
	grows := target > from && j.canRead(c, from) && (from < j.row.End || !stop())
	shrinks := exists && c.Manifest.FirstEnd <= c.Start && !j.hurried()
	lacksProducers := exists && tiered && !c.Tiered
	if c.Tiered = tiered && (exists || grows); !grows && !shrinks && !lacksProducers {
		return nil
	}
	m := new(format.Manifest)
	if exists {
		if m, err = format.ReadManifest(ctx, j.store, c.Manifest.Key); err != nil {
			return err
		}
	}
	if grows {
		epochs := j.appendEpochs(m.Epochs, from, target) // first: the reads confirm the leadership
		segments, err := j.uploadSegments(ctx, c, from, target, stop)
		if err != nil {
			return err
		}
		m.Segments, m.End, m.Producers = append(m.Segments, segments...), segments[len(segments)-1].End, nil
		m.Epochs = slices.DeleteFunc(epochs, func(e format.Epoch) bool { return e.Start >= m.End })
	}
	if tiered && (grows || lacksProducers) && m.End >= j.cut.Start {
		if m.Producers, err = j.cut.Log.Producers(m.End); err != nil {
			return err
		}
	}
	if c.Manifest, err = format.WriteManifest(ctx, j.store, j.req.Round, *m, c.Start); err != nil || !grows {
		return err
	}
	return j.trimTail(ctx, c)
}

// trimTail makes the tail begin exactly at the end of the segments.
func (j *job) trimTail(ctx context.Context, c *format.Chain) error {
	c.Tail, c.TailSince = endingAbove(c.Tail, c.Manifest.End), j.began.UnixMilli()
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
	for from < to && failure.Load() == nil && (len(segments) == 0 || from < j.row.End || !stop()) {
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
		segments, from = append(segments, segment), segment.End
	}
	puts.Wait()
	if err := failure.Load(); err != nil {
		return nil, *err
	}
	return segments, nil
}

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
		if s, from = s.With(b), b.End; j.overBudget() { // a low quota must not prolong the round
			break
		}
	}
	return s, nil
}
