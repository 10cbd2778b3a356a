package log

import (
	"math"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A record without a timestamp is as old as its segment file, and ListOffsets v0 always goes by file
// times. A restore therefore gives each segment the time of the file that its newest records came
// from. Whatever interrupts that makes records younger, never older.

// AppendRestored is AppendMirrored for batches from a segment that was last modified at modTime, in
// milliseconds, or at an unknown time if that is 0. The log must have no other writer.
func (l *Log) AppendRestored(batches []byte, modTime, now int64) error {
	if modTime > 0 {
		if err := l.RollRestored(modTime, now); err != nil {
			return err
		}
	}
	from := l.LogEnd()
	if _, err := l.AppendMirrored(batches, now); err != nil || modTime <= 0 {
		return err
	}
	v := l.view.Load()
	for i := v.find(from); i <= len(v.sealed); i++ {
		if err := l.files.fs.SetModTime(segmentPath(l.files.dir, l.reader(v, i).base, logSuffix), time.UnixMilli(modTime)); err != nil {
			return err
		}
	}
	return nil
}

// RollRestored seals an active segment that has records without timestamps, if a write at the wall
// clock time next would fall into another period of half segment.ms. A restored record thus loses
// less than that much of its age.
func (l *Log) RollRestored(next, now int64) error {
	l.writer.Lock()
	period := max(l.writer.cfg.SegmentMs/2, 1)
	l.writer.Unlock()
	base := l.view.Load().active.base
	info, err := l.files.fs.Stat(segmentPath(l.files.dir, base, logSuffix))
	if err != nil || info.ModTime.UnixMilli()/period == next/period || !l.HasUntimed(base) {
		return err
	}
	return l.Roll(now)
}

// AppendGap stands in for the lost offsets [from, to): with the markers, which take one offset each
// and must fit, and then a batch without records. Equal logs get equal batches. The other arguments
// are as for AppendRestored.
func (l *Log) AppendGap(from, to id.Offset, markers []Marker, modTime, now int64) error {
	var batches []byte
	epoch := max(l.LatestEpoch(), 0)
	for _, m := range markers {
		m.Timestamp = modTime
		b, err := record.AppendMarker(nil, m)
		if err != nil {
			return err
		}
		record.Batch(b).Assign(from, epoch)
		batches, from = append(batches, b...), from+1
	}
	if from = max(from, to-math.MaxInt32); from < to {
		b, err := emptyBatch(record.PlainHeader(), from, to-1, modTime)
		if err != nil {
			return err
		}
		b.Assign(from, epoch)
		batches = append(batches, b...)
	}
	return l.AppendRestored(batches, modTime, now)
}
