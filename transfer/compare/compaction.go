package compare

import "hash/maphash"

// logComparison.merge passes the records of both logs in offset order. A record is matched if both logs have
// its offset, and unmatched if only one has. A log is named by its index, sourceLog (0) or copyLog (1), so
// 1-which is the other one. After the merge, unexplained yields the differences that remain.

// compaction decides whether independent log cleaners explain the records that only one log has.
// They do if a read_committed consumer of either log ends with the same record for every key.
// Memory grows with the number of keys, which are kept as 64-bit hashes.
type compaction struct {
	live    map[uint64]struct{}  // keys whose last common record is not a tombstone
	pending map[uint64][2]latest // keys with unmatched records after their last common one, by log
	open    [2]map[int64]bool    // producers whose records await a marker, by log
}

// latest is the last unmatched record of a key in one log.
type latest struct {
	offset           int64
	found, tombstone bool
}

func newCompaction() *compaction {
	return &compaction{live: map[uint64]struct{}{}, pending: map[uint64][2]latest{}, open: [2]map[int64]bool{{}, {}}}
}

// keyOf returns false for a record that does not affect the value of a key.
func keyOf(r *Record) (uint64, bool) {
	return maphash.Bytes(seed, r.Key), !r.Control && r.Outcome != Aborted && r.Key != nil
}

// track records that r continues or ends a transaction in one log.
func (c *compaction) track(which int, r *Record) {
	if r.Control {
		delete(c.open[which], r.Producer)
	} else if r.Transactional {
		c.open[which][r.Producer] = true
	}
}

// supersede forgets the earlier records with the key of r.
func (c *compaction) supersede(r *Record) {
	if key, ok := keyOf(r); ok {
		delete(c.pending, key)
	}
}

func (c *compaction) matched(r *Record) {
	c.track(sourceLog, r)
	c.track(copyLog, r)
	c.supersede(r)
	if key, ok := keyOf(r); ok && r.Value == nil {
		delete(c.live, key)
	} else if ok {
		c.live[key] = struct{}{}
	}
}

// unmatched takes a record that only one log has. It returns false if no later record can explain
// that: a cleaner removes a marker only after the records of its transaction.
func (c *compaction) unmatched(which int, r *Record) bool {
	if c.track(which, r); r.Control {
		needed := c.open[1-which][r.Producer]
		delete(c.open[1-which], r.Producer)
		return !needed
	}
	// The copy may have aborted and removed a transaction that a stopped source left open.
	if key, ok := keyOf(r); ok && (which == copyLog || r.Outcome != Undecided) {
		both := c.pending[key]
		both[which] = latest{r.Offset, true, r.Value == nil}
		c.pending[key] = both
	}
	return true
}

// unexplained yields the last unmatched record of each key that is not deleted in both logs.
func (c *compaction) unexplained(yield func(which int, offset int64) bool) {
	for key, both := range c.pending {
		_, live := c.live[key]
		// A log without an unmatched record of the key still has the state of the last common one.
		deleted := func(l latest) bool { return l.tombstone || !l.found && !live }
		a, b, which := both[sourceLog], both[copyLog], sourceLog
		if !a.found || b.offset > a.offset {
			which = copyLog
		}
		if (!deleted(a) || !deleted(b)) && !yield(which, both[which].offset) {
			return
		}
	}
}
