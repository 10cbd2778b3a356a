package log

import (
	"math"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Restorer appends the records of a backup to a log, which must have no other writer.
//
// A record without a timestamp is as old as its segment file, and ListOffsets v0 always goes by file
// times. A restore therefore gives each segment the time of the file that its newest records came
// from. Whatever interrupts that makes records younger, never older.
//
// All times are Unix milliseconds. modTime and writeTime are file times, which may lie far in the
// past. now is the log's current time, which is only passed on to AppendMirrored and Roll.
type Restorer struct{ log *Log }

// Restorer returns the means to fill the log from a backup.
func (l *Log) Restorer() Restorer { return Restorer{l} }

// maxBatchOffsets is the number of offsets that one batch may span: its last offset delta is an int32.
const maxBatchOffsets = math.MaxInt32

// Append is AppendMirrored for batches from a segment that was last modified at modTime, or
// at an unknown time if that is 0.
func (r Restorer) Append(batches []byte, modTime, now int64) error {
	if modTime > 0 {
		if err := r.RollBefore(modTime, now); err != nil {
			return err
		}
	}
	from := r.log.LogEnd()
	if _, err := r.log.AppendMirrored(batches, now); err != nil || modTime <= 0 {
		return err
	}
	v := r.log.segments.current.Load()
	for i := v.find(from); i <= len(v.sealed); i++ { // the append may have rolled; the last index is the active segment
		path := segmentPath(r.log.files.dir, r.log.reader.segment(v, i).base, logSuffix)
		err := r.log.files.fs.SetModTime(path, time.UnixMilli(modTime))
		if err != nil {
			return err
		}
	}
	return nil
}

// RollBefore prepares for a write that will set the active segment's file time to writeTime, and so
// change the age of its records without timestamps. Time is divided into periods of half segment.ms.
// If the segment has such records and its file time is in another period, it is sealed first. A
// restored record thus loses less than one period of its age.
func (r Restorer) RollBefore(writeTime, now int64) error {
	period := max(r.log.segments.config().SegmentMs/2, 1)
	base := r.log.segments.current.Load().active.base
	info, err := r.log.files.fs.Stat(segmentPath(r.log.files.dir, base, logSuffix))
	if err != nil {
		return err
	}
	samePeriod := info.ModTime.UnixMilli()/period == writeTime/period
	if samePeriod || !r.log.TimeIndex().HasUntimed(base) {
		return nil
	}
	return r.log.Roll(now)
}

// AppendGap stands in for the lost offsets [from, to): with the markers, which take one offset each
// and must fit, and then a batch without records. Equal logs get equal batches. The other arguments
// are as for Append.
func (r Restorer) AppendGap(from, to id.Offset, markers []Marker, modTime, now int64) error {
	var batches []byte
	epoch := max(r.log.LatestEpoch(), 0)
	for _, m := range markers {
		m.Timestamp = modTime
		b, err := record.AppendMarker(nil, m)
		if err != nil {
			return err
		}
		record.Batch(b).Assign(from, epoch)
		batches = append(batches, b...)
		from = from + 1
	}
	// The batch must move the log end to the end of the gap. If it cannot span the whole gap, the
	// offsets before it stay unused, as after compaction.
	from = max(from, to-maxBatchOffsets)
	if from < to {
		b, err := emptyBatch(record.PlainHeader(), from, to-1, modTime)
		if err != nil {
			return err
		}
		b.Assign(from, epoch)
		batches = append(batches, b...)
	}
	return r.Append(batches, modTime, now)
}

// PadTo extends the log across a compaction hole, with a batch that has no records and ends at end.
// Equal logs get equal batches. now is as for appends.
func (r Restorer) PadTo(end id.Offset, now int64) error {
	b, err := new(record.Codecs).Build(nil, record.PlainHeader(), []record.Record{{Timestamp: record.NoTimestamp}})
	if err != nil {
		return err
	}
	b = record.Emptied(nil, b)
	record.Batch(b).Assign(end-1, max(r.log.LatestEpoch(), 0))
	_, err = r.log.AppendMirrored(b, now)
	return err
}
