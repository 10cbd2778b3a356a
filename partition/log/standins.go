package log

import (
	"cmp"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// standIns chooses the batches that replace a segment's dropped offsets. Consumers and followers
// derive state from batches, so three kinds cannot simply become blank:
//   - An abort marker. The transaction index still has its offset.
//   - A commit marker, unless the producer's next marker is a commit too. A transaction was
//     committed if it is neither open nor in that index.
//   - A producer's latest batch, whose sequence the next leader needs.
//
// If the index and the producer state lack the dropped batches (skipped.go), one of those may have been
// a marker (undecided.go). The transactions that were open there are then aborted, as far as the dropped
// offsets suffice. Their producer's next commit would otherwise expose records that may have been aborted.
//
// It does no I/O once created.
//
// Its caller passes the kept batches to observe, calls place with the dropped ranges, and then gets the batches
// for each range from cover.
type standIns struct {
	segment     *segment
	aborted     []aborted                        // the transaction indexes' entries, from this segment on
	uncommitted map[int64][]adminapi.OffsetRange // by producer: its aborted and open transactions
	latest      map[int64]producer               // epoch and last batch at the log end
	abortEpochs map[id.Offset]int16              // by the offset of an abort marker
	unmarked    map[int64]missingCommit          // producers with committed records and no marker since
	missing     []missingCommit                  // the commit markers that need a stand-in
	placed      map[id.Offset]record.Batch       // each takes one offset

	undecided undecidedTransactions
	aborts    []missingAbort // the markers that end undecided transactions
}

// missingAbort ends an undecided transaction at any of the dropped offsets.
type missingAbort struct {
	producer int64
	epoch    int16
	dropped  adminapi.OffsetRange
}

// missingCommit is a commit marker that belongs anywhere between committed records and their
// producer's next aborted or open transaction.
type missingCommit struct {
	producer      int64
	epoch         int16
	after, before id.Offset
}

func (re *Repairer) newStandIns(v *version, seg *segment) (*standIns, error) {
	s := &standIns{
		segment: seg, uncommitted: map[int64][]adminapi.OffsetRange{}, latest: map[int64]producer{},
		abortEpochs: map[id.Offset]int16{}, unmarked: map[int64]missingCommit{}, placed: map[id.Offset]record.Batch{},
		undecided: newUndecidedTransactions(new(*v).takeSkipped(seg.base, seg.next)),
	}
	// Open transactions are read first, so that one which aborts meanwhile is not taken for committed.
	re.segments.writer.Lock()
	for pid, p := range re.producers.byID {
		if p.open != nil {
			s.uncommitted[pid] = []adminapi.OffsetRange{{First: p.open.first, Last: All}}
		}
		if n := len(p.batches); n > 0 {
			s.latest[pid] = producer{epoch: p.epoch, batches: slices.Clone(p.batches[n-1:])}
		}
	}
	re.segments.writer.Unlock()
	var err error
	s.aborted, err = re.segments.consistently(func(v *version) ([]aborted, error) {
		return re.files.indexedAborts(v, seg.base, All)
	})
	if err != nil {
		return nil, err
	}
	for _, a := range s.aborted {
		s.uncommitted[a.ProducerID] = append(s.uncommitted[a.ProducerID],
			adminapi.OffsetRange{First: a.First, Last: a.marker})
	}
	before, from, err := re.replayer.loadProducers(seg.base)
	if err == nil && from < seg.base {
		u := restoreUnstable(before.producers, nil)
		_, err = re.replayer.replay(v, from, seg.base, before.producers, u, neverSeen, failOnCorruption)
	}
	for pid, p := range before.producers {
		if p.open != nil {
			s.observeRecords(pid, p.epoch, seg.base-1)
			s.undecided.open[pid] = lastRecords{p.epoch, seg.base - 1}
		}
	}
	return s, err
}

// needsLaterBatches reports whether batches behind the segment can still change the stand-ins.
func (s *standIns) needsLaterBatches() bool { return len(s.unmarked) > 0 || s.undecided.pending != nil }

// observe takes the kept batches of the segment in order, and then later ones while it needs them.
func (s *standIns) observe(b record.Batch) {
	s.abortUndecided(s.undecided.observe(b))
	pid := b.ProducerID()
	if c, ok := s.unmarked[pid]; ok && b.LastOffset() >= c.before {
		// The producer's next uncommitted transaction has begun, so the commit marker before it was dropped.
		s.missing = append(s.missing, c)
		delete(s.unmarked, pid)
	}
	if b.IsControl() {
		delete(s.unmarked, pid)
	} else if b.IsTransactional() && b.LastOffset() < s.segment.next {
		s.observeRecords(pid, b.ProducerEpoch(), b.LastOffset())
	}
}

// observeRecords notes transactional records at an offset. If they were aborted or are open, it keeps their
// producer epoch for an abort marker. Otherwise they were committed, and a commit marker must follow.
func (s *standIns) observeRecords(pid int64, epoch int16, offset id.Offset) {
	c := missingCommit{producer: pid, epoch: epoch, after: offset, before: All}
	for _, transaction := range s.uncommitted[pid] {
		if transaction.First > offset {
			c.before = min(c.before, transaction.First)
		} else if offset <= transaction.Last {
			s.abortEpochs[transaction.Last] = epoch
			return
		}
	}
	s.unmarked[pid] = c
}

// abortUndecided plans a marker for each transaction of a gap, which may be nil, unless the index has it as aborted.
// A gap is a dropped range that may have held the markers of the transactions that were open before it.
func (s *standIns) abortUndecided(gap *undecidedGap) {
	if gap == nil {
		return
	}
	for _, pid := range slices.Sorted(maps.Keys(gap.open)) {
		last := gap.open[pid]
		isAborted := func(a aborted) bool {
			spansLast := a.First <= last.offset && last.offset < a.marker
			return a.ProducerID == pid && spansLast
		}
		if !slices.ContainsFunc(s.aborted, isAborted) {
			s.aborts = append(s.aborts, missingAbort{pid, last.epoch, gap.dropped})
			delete(s.unmarked, pid)
		}
	}
}

// place assigns dropped offsets to the stand-ins. It follows the last call of observe.
func (s *standIns) place(dropped []adminapi.OffsetRange) error {
	s.abortUndecided(s.undecided.confirm()) // no batch follows the last gap
	for _, a := range s.aborted {
		if at, ok := s.firstFree(dropped, a.marker, a.marker+1); ok {
			err := s.placeMarker(at, Marker{ProducerID: a.ProducerID, ProducerEpoch: s.abortEpochs[at]})
			if err != nil {
				return err
			}
		}
	}
	// An empty batch with the last sequence stands for a producer's latest batch.
	for pid, p := range s.latest {
		last := p.batches[0]
		if at, ok := s.firstFree(dropped, last.base, last.base+1); ok {
			h := record.PlainHeader()
			h.ProducerID = pid
			h.ProducerEpoch = p.epoch
			h.BaseSequence = last.lastSeq
			var err error
			s.placed[at], err = emptyBatch(h, at, at, 0)
			if err != nil {
				return err
			}
		}
	}
	for _, t := range s.aborts {
		if at, ok := s.firstFree(dropped, t.dropped.First, t.dropped.Last+1); ok {
			if err := s.placeMarker(at, Marker{ProducerID: t.producer, ProducerEpoch: t.epoch}); err != nil {
				return err
			}
		}
	}
	for _, pid := range slices.Sorted(maps.Keys(s.unmarked)) {
		s.missing = append(s.missing, s.unmarked[pid])
	}
	// Each of these markers had an offset of its own, so the earliest deadline first finds one for all.
	slices.SortStableFunc(s.missing, func(a, b missingCommit) int { return cmp.Compare(a.before, b.before) })
	for _, c := range s.missing {
		if at, ok := s.firstFree(dropped, c.after+1, c.before); ok { // otherwise it is in a later corrupt segment
			err := s.placeMarker(at, Marker{ProducerID: c.producer, ProducerEpoch: c.epoch, Commit: true})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// firstFree returns the first dropped offset in [from, to) that has no stand-in yet.
func (s *standIns) firstFree(dropped []adminapi.OffsetRange, from, to id.Offset) (id.Offset, bool) {
	for _, r := range dropped {
		for at := max(from, r.First); at < min(to, r.Last+1); at++ {
			if s.placed[at] == nil {
				return at, true
			}
		}
	}
	return 0, false
}

func (s *standIns) placeMarker(at id.Offset, m Marker) (err error) {
	s.placed[at], err = record.AppendMarker(nil, m)
	return err
}

// cover emits contiguous batches for a dropped range. None spans two leader epochs.
func (s *standIns) cover(
	r adminapi.OffsetRange, epochs []EpochStart, timestamp int64, emit func(record.Batch) error,
) (err error) {
	bounds := []id.Offset{r.First, r.Last + 1}
	for at := range s.placed {
		bounds = append(bounds, at, at+1)
	}
	for _, e := range epochs {
		bounds = append(bounds, e.Start)
	}
	bounds = slices.DeleteFunc(bounds, func(at id.Offset) bool { return at < r.First || at > r.Last+1 })
	slices.Sort(bounds)
	bounds = slices.Compact(bounds)
	for i, at := range bounds[:len(bounds)-1] {
		b := s.placed[at]
		if b == nil {
			b, err = emptyBatch(record.PlainHeader(), at, bounds[i+1]-1, timestamp)
			if err != nil {
				return err
			}
		}
		b.Assign(at, epochAt(epochs, at))
		if err := emit(b); err != nil {
			return err
		}
	}
	return nil
}

// emptyBatch returns a batch without records for the offsets from first to last.
func emptyBatch(h record.BatchHeader, first, last id.Offset, timestamp int64) (record.Batch, error) {
	records := []record.Record{{Offset: first, Timestamp: timestamp}}
	if last > first {
		records = append(records, record.Record{Offset: last, Timestamp: timestamp})
	}
	b, err := new(record.Codecs).Build(nil, h, records)
	if err != nil {
		return nil, err
	}
	return record.Emptied(nil, b), nil
}
