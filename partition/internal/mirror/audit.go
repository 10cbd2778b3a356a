package mirror

import (
	"errors"
	"hash/maphash"
	"iter"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// An audit follows a compaction gap (gaps.go), which may have held a tombstone or a transaction marker that the
// copy has missed. findMissing collects the keys whose latest record in the copy the source no longer has.
// explainMissing then looks for later records with those keys, which were copied meanwhile. A key that remains
// was deleted at the source, so the copy is stale. "Ours" is the copy, and "theirs" the source.

// maxMissingKeys bounds the memory of an audit. Beyond it, the partition is copied again.
const maxMissingKeys = 4 << 20

var errStale = errors.New("the copy has records that the source deleted or aborted")

// auditor checks that every record of a copy that the source no longer has is obsolete in the copy
// too: aborted, a tombstone, or followed by a record with the same key.
type auditor struct {
	log     *log.Log
	ours    reader
	seed    maphash.Seed
	missing map[uint64]struct{} // hashes of the keys whose latest value the source lacks
}

func newAuditor(l *log.Log, ours reader) *auditor {
	return &auditor{log: l, ours: ours, seed: maphash.MakeSeed(), missing: map[uint64]struct{}{}}
}

// findMissing compares the offsets [start, end) of both logs.
func (a *auditor) findMissing(theirs reader, start, end id.Offset, g gaps) error {
	next, stop := iter.Pull2(scan(theirs, start, end))
	defer stop()
	source := offsetCursor{next: next}
	// A marker is compacted away only after all records of its transaction, so one record at the
	// source proves that the copy saw the right marker.
	// Both maps are by producer ID. interrupted has the first offset of each transaction that was open at the
	// gap, and unproven those of them whose records have so far been found only in the copy.
	unproven, interrupted := map[int64]bool{}, map[int64]id.Offset{}
	for _, t := range g.interrupted {
		interrupted[t.ProducerID] = t.First
	}
	err := a.walk(start, end, func(b record.Batch, r *record.Record, open bool) error {
		present, err := source.has(r.Offset)
		if err != nil {
			return err
		}
		if first, ok := interrupted[b.ProducerID()]; ok && first <= r.Offset && r.Offset < g.first {
			if unproven[b.ProducerID()] = true; present {
				delete(unproven, b.ProducerID())
				delete(interrupted, b.ProducerID())
			}
		}
		switch key := maphash.Bytes(a.seed, r.Key); {
		case open && !present, len(a.missing) > maxMissingKeys:
			return errStale
		case open || r.Key == nil: // it neither replaces a key's value nor needs an explanation
		case present || r.Value == nil: // it makes the key's earlier records obsolete
			delete(a.missing, key)
		default:
			a.missing[key] = struct{}{}
		}
		return nil
	})
	if err == nil && len(unproven) > 0 {
		return errStale
	}
	return err
}

// explainMissing looks for the missing keys at the offsets [start, end) of the copy.
func (a *auditor) explainMissing(start, end id.Offset) error {
	err := a.walk(start, end, func(_ record.Batch, r *record.Record, open bool) error {
		if !open && r.Key != nil {
			delete(a.missing, maphash.Bytes(a.seed, r.Key))
		}
		return nil
	})
	if err == nil && len(a.missing) > 0 {
		return errStale
	}
	return err
}

// walk visits the copy's records that are not aborted. open means that their transaction has not ended.
func (a *auditor) walk(start, end id.Offset, visit func(b record.Batch, r *record.Record, open bool) error) error {
	for b, err := range scan(a.ours, start, end) {
		if err != nil {
			return err
		}
		if b.IsControl() {
			continue
		}
		open, aborted, err := a.outcome(b)
		if err == nil && !aborted {
			err = eachRecord(b, func(r *record.Record) error {
				if r.Offset < start {
					return nil
				}
				return visit(b, r, open)
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (a *auditor) outcome(b record.Batch) (open, aborted bool, err error) {
	if !b.IsTransactional() {
		return false, false, nil
	}
	if _, first, open := a.log.Producers().OpenTransaction(b.ProducerID()); open && first <= b.BaseOffset() {
		return true, false, nil
	}
	all, err := a.log.Aborted(b.BaseOffset(), b.LastOffset()+1)
	if err != nil {
		return false, false, localFault(err)
	}
	for _, t := range all {
		aborted = aborted || t.ProducerID == b.ProducerID() && t.First <= b.BaseOffset()
	}
	return false, aborted, nil
}

// offsetCursor looks up ascending offsets in a log.
type offsetCursor struct {
	next    func() (record.Batch, error, bool)
	offsets []id.Offset // the rest of the current batch
}

func (c *offsetCursor) has(offset id.Offset) (bool, error) {
	for {
		for ; len(c.offsets) > 0; c.offsets = c.offsets[1:] {
			if c.offsets[0] >= offset {
				return c.offsets[0] == offset, nil
			}
		}
		b, err, more := c.next()
		if more && err == nil && b.LastOffset() >= offset {
			err = eachRecord(b, func(r *record.Record) error {
				c.offsets = append(c.offsets, r.Offset)
				return nil
			})
		}
		if !more || err != nil {
			return false, err
		}
	}
}
