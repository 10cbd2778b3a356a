package compare

import "hash/maphash"

// logComparison.merge passes the records of both logs in offset order. A record is matched if both sides have
// its offset, and unmatched if only one has. A side is sourceSide (0) or copySide (1), so 1-side is the other
// one. After the merge, unexplained yields the differences that remain.

// compaction decides whether independent log cleaners explain the records that only one side has.
// They do if a read_committed consumer of either log ends with the same record for every key.
// Memory grows with the number of keys, which are kept as 64-bit hashes.
type compaction struct {
	live    map[uint64]struct{}  // keys whose last common record is not a tombstone
	pending map[uint64][2]latest // keys with unmatched records after their last common one, by side
	open    [2]map[int64]bool    // producers whose records await a marker, by side
}

// latest is the last unmatched record of a key on one side.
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

// track records that r continues or ends a transaction on one side.
func (c *compaction) track(side int, r *Record) {
	if r.Control {
		delete(c.open[side], r.Producer)
	} else if r.Transactional {
		c.open[side][r.Producer] = true
	}
}

// supersede forgets the earlier records with the key of r.
func (c *compaction) supersede(r *Record) {
	if key, ok := keyOf(r); ok {
		delete(c.pending, key)
	}
}

func (c *compaction) matched(r *Record) {
	c.track(sourceSide, r)
	c.track(copySide, r)
	c.supersede(r)
	if key, ok := keyOf(r); ok && r.Value == nil {
		delete(c.live, key)
	} else if ok {
		c.live[key] = struct{}{}
	}
}

// unmatched takes a record that only one side has. It returns false if no later record can explain
// that: a cleaner removes a marker only after the records of its transaction.
func (c *compaction) unmatched(side int, r *Record) bool {
	if c.track(side, r); r.Control {
		needed := c.open[1-side][r.Producer]
		delete(c.open[1-side], r.Producer)
		return !needed
	}
	// The copy may have aborted and removed a transaction that a stopped source left open.
	if key, ok := keyOf(r); ok && (side == copySide || r.Outcome != Undecided) {
		sides := c.pending[key]
		sides[side] = latest{r.Offset, true, r.Value == nil}
		c.pending[key] = sides
	}
	return true
}

// unexplained yields the last unmatched record of each key that is not deleted on both sides.
func (c *compaction) unexplained(yield func(side int, offset int64) bool) {
	for key, sides := range c.pending {
		_, live := c.live[key]
		// A side without an unmatched record of the key still has the state of the last common one.
		deleted := func(l latest) bool { return l.tombstone || !l.found && !live }
		a, b, side := sides[sourceSide], sides[copySide], sourceSide
		if !a.found || b.offset > a.offset {
			side = copySide
		}
		if (!deleted(a) || !deleted(b)) && !yield(side, sides[side].offset) {
			return
		}
	}
}
