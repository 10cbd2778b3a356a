package log

import (
	"errors"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// version is what readers see: one immutable state of the log, as in LevelDB and Pebble. The backing arrays of its
// slices are append-only while gen, its generation, stays.
//
// Segment i of a version is sealed[i], or the active segment if i is len(sealed). Offsets count the records of the
// log, whereas positions and sizes count the bytes of a segment.
//
// Invariants: start <= end, and sealed is ordered by base offset. start may lie inside a segment, and even
// inside a batch.
type version struct {
	gen    uint64 // incremented when existing data is removed or replaced, or the log is closed
	closed bool
	start  id.Offset // log start
	end    id.Offset // log end: the next offset
	sealed []*segment
	active active
	epochs []EpochStart
	// skipped is the corruption that the derived state does not account for (skipped.go).
	skipped []skippedBatches
}

// find returns the index in v.sealed of the segment that holds offset, or len(v.sealed) for the active one. An
// offset outside the log gives the first or the last segment.
func (v *version) find(offset id.Offset) int {
	if offset >= v.active.base {
		return len(v.sealed)
	}
	i, found := slices.BinarySearchFunc(v.sealed, offset, compareBase)
	if !found && i > 0 {
		i--
	}
	return i
}

// latestEpoch is the epoch of the newest entry, or -1.
func (v *version) latestEpoch() id.LeaderEpoch {
	if len(v.epochs) == 0 {
		return -1
	}
	return v.epochs[len(v.epochs)-1].Epoch
}

// closeSegments closes the file of every segment, also after an error.
func (v *version) closeSegments() error {
	var err error
	if v.active.log != nil { // nil after a failed reset
		err = v.active.log.Close()
	}
	for _, s := range v.sealed {
		err = errors.Join(err, s.log.Close())
	}
	return err
}
