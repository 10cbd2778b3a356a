package log

import (
	"maps"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// undecidedTransactions finds the transactions whose marker a repair may drop without knowing it. They are
// those that are open at a gap, which is a dropped range that the log's state does not account for.
//
// It takes the kept batches and the dropped ranges of a segment in order, and does no I/O.
//
// The state lacks a range if a recovery had to skip it (skipped.go). A gap is first pending. The next batch
// dismisses it if the sequences show that it held only one producer's records, and confirms it otherwise.
// standIns then plans abort markers for the transactions of a confirmed gap.
type undecidedTransactions struct {
	skipped  []skippedBatches       // in the segment
	open     map[int64]lastRecords  // producers with transactional records and no marker since
	previous record.Batch           // the header of the last batch
	pending  *undecidedGap          // it awaits the next batch, which may explain it
	offsets  []adminapi.OffsetRange // of the transactions at the confirmed gaps
}

// lastRecords is the end of the last batch that was seen of a transaction.
type lastRecords struct {
	epoch  int16
	offset id.Offset
}

// undecidedGap is a dropped range, with the transactions that were open before it, by producer ID.
type undecidedGap struct {
	dropped adminapi.OffsetRange
	open    map[int64]lastRecords
}

func newUndecidedTransactions(skipped []skippedBatches) undecidedTransactions {
	return undecidedTransactions{skipped: skipped, open: map[int64]lastRecords{}}
}

func (u *undecidedTransactions) observeDrop(dropped adminapi.OffsetRange) {
	// A range that ends before the first skip was still readable when the log's state was derived.
	isGap := len(u.skipped) > 0 && u.skipped[0].offset <= dropped.Last
	if isGap && len(u.open) > 0 {
		u.pending = &undecidedGap{dropped, maps.Clone(u.open)}
	}
}

// observe returns the gap before b, unless there is none or it cannot have had a marker.
func (u *undecidedTransactions) observe(b record.Batch) (gap *undecidedGap) {
	if u.pending != nil && isOneProducersRun(u.previous, b) {
		u.pending = nil
	}
	gap = u.confirm()
	switch {
	case b.IsControl():
		delete(u.open, b.ProducerID())
	case b.IsTransactional():
		u.open[b.ProducerID()] = lastRecords{b.ProducerEpoch(), b.LastOffset()}
	}
	u.previous = append(u.previous[:0], b[:record.HeaderSize]...)
	return gap
}

// confirm returns the pending gap, or nil. Later records of its producers begin new transactions.
func (u *undecidedTransactions) confirm() *undecidedGap {
	gap := u.pending
	if gap == nil {
		return nil
	}
	first := All
	for _, s := range u.skipped {
		first = min(first, s.openSince)
	}
	u.offsets = append(u.offsets, adminapi.OffsetRange{First: first, Last: gap.dropped.First - 1})
	u.pending = nil
	clear(u.open)
	return gap
}

// isOneProducersRun reports whether all offsets between two batches had records of their producer. A marker,
// or another producer's record, would have taken an offset but no sequence number.
func isOneProducersRun(before, after record.Batch) bool {
	switch {
	case len(before) == 0 || before.BaseSequence() < 0:
		return false
	case before.ProducerID() != after.ProducerID() || before.ProducerEpoch() != after.ProducerEpoch():
		return false
	}
	distance := int32(after.BaseOffset() - before.LastOffset())
	return after.BaseSequence() == record.AddSequence(before.LastSequence(), distance)
}
