package log

import (
	"github.com/barnabas-mq/barnabas/partition/record"
)

// catchUp applies the batches appended since the description was written, and truncates a torn write
// behind them. It returns false if they do not continue the described log, or if synced ones are invalid.
func (l *Log) catchUp(d *description, size, now int64) bool {
	v := &d.view
	a := &v.active
	described := *v
	holes, durable := l.compaction.holes.Load(), l.writer.cfg.DurableTo
	closedCleanly := d.newest != stamp{}
	nextBatchConfirmsEnd := closedCleanly && size > a.size && !holes
	if !nextBatchConfirmsEnd && !described.matchesLastBatch() {
		return false
	}
	valid := true
	add := func(b record.Batch) {
		if n := len(v.epochs); n == 0 || v.epochs[n-1].Epoch != b.LeaderEpoch() {
			var stale error
			v.epochs, stale = addEpoch(v.epochs, EpochStart{b.LeaderEpoch(), b.BaseOffset()})
			valid = valid && stale == nil
		}
		valid = valid && badMarker(b) == nil
		l.writer.bytesSince = a.add(b, l.writer.bytesSince, l.writer.cfg.IndexIntervalBytes)
		l.producers.note(a, b, now)
		v.end = b.LastOffset() + 1
	}
	from, next, err := l.walkDurable(a.log, a.size, size, v.end, add)
	mayBeShifted := holes && next < durable // see checkDurableBoundary
	if err != nil || mayBeShifted {
		return false
	}
	if from == size {
		return valid
	}
	unsynced := &rewritingFile{File: a.log, done: from, size: size} // the previous process may have failed to sync these bytes
	end, err := scan(unsynced, from, size, next, holes, func(b record.Batch, _ int64) error { add(b); return nil })
	if err != nil || !valid || end.next < durable {
		return false
	}
	if end.cause != nil {
		if !described.matchesLastBatch() || rejectLegacyAt(a.log, end.position, size) != nil {
			return false
		}
		o := opener{l: l, v: *v}
		err := o.cutTail(a, size, end, durable)
		if err != nil {
			return false
		}
		o.log()
	}
	return a.log.Sync() == nil
}

// matchesLastBatch reports whether the file of the active segment has the view's last batch at the view's
// end. Offset and leader epoch identify a batch, and with it all earlier ones.
func (v *view) matchesLastBatch() bool {
	a := &v.active
	var from int64
	if n := len(a.index); n > 0 {
		from = int64(a.index[n-1].position)
	}
	epoch := epochAt(v.epochs, v.end-1)
	matches := a.size == 0
	_, _, _, err := seek(a.log, from, a.size, func(b record.Batch) bool {
		sameSum := a.tail.End != v.end || a.tail.Sum == b.CRC()
		sameEpoch := epoch < 0 || b.LeaderEpoch() < 0 || b.LeaderEpoch() == epoch
		matches = b.LastOffset()+1 == v.end && sameSum && sameEpoch
		return false
	})
	return err == nil && matches
}
