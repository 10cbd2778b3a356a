package log

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A recovery or truncation may have to derive state from a log with corrupt batches. It skips them, so that
// the log stays available, and records each skip in the empty file <open since>-<offset>.skipped.
//
// Invariants:
//   - The file is durable before any snapshot, index or epoch file that lacks the skipped batches.
//   - Open and Skipped report the corruption until it is truncated or deleted, or the state is derived again.
//   - A skipped batch may have been a marker. The transactions that were open there have an unknown outcome,
//     so whoever asks about their earlier records gets an error. Their later records belong to the next marker.
//
// Earlier releases ignore the file.
const skippedSuffix = ".skipped"

// skippedBatches is one skip: corruption that the derived state of a log does not account for.
type skippedBatches struct {
	openSince id.Offset // the first offset of the oldest transaction that was open, or else offset
	offset    id.Offset // the first offset that was skipped
}

var errSkipped = fmt.Errorf("%w: the state of producers and transactions was rebuilt without the batches there",
	record.ErrCorrupt)

func (d logFiles) skippedPath(s skippedBatches) string {
	return filepath.Join(d.dir, fmt.Sprintf("%020d-%020d%s", int64(s.openSince), int64(s.offset), skippedSuffix))
}

func parseSkippedName(name string) (s skippedBatches, ok bool) {
	first, second, _ := strings.Cut(name, "-")
	openSince, firstOK := parseSegmentName(first, "")
	offset, secondOK := parseSegmentName(second, skippedSuffix)
	return skippedBatches{openSince, offset}, firstOK && secondOK
}

// skippedError describes a skip in v.
func (d logFiles) skippedError(v *version, s skippedBatches) *CorruptError {
	base := v.active.base
	if i := v.find(s.offset); i < len(v.sealed) {
		base = v.sealed[i].base
	}
	return &CorruptError{Dir: d.dir, Segment: base, Position: unknownPosition, Offset: s.offset, Cause: errSkipped}
}

// Skipped returns the first corruption that a recovery or truncation had to skip while it rebuilt the log's
// state, or nil. Such a log must be repaired like one that has failed a read. It does not access the disk.
func (l *Log) Skipped() *CorruptError {
	v := l.segments.current.Load()
	if len(v.skipped) == 0 {
		return nil
	}
	return l.files.skippedError(v, v.skipped[0])
}

// checkOutcomesKnown fails if a record in [from, upTo) may belong to a transaction whose marker was skipped.
func (d logFiles) checkOutcomesKnown(v *version, from, upTo id.Offset) error {
	for _, s := range v.skipped {
		if max(from, s.openSince) < min(upTo, s.offset) {
			return d.skippedError(v, s)
		}
	}
	return nil
}

// recordSkips returns the skipFunc of a walk whose result becomes the state of v, which no reader may have yet.
// u has the transactions of that walk, and is nil if it derives none.
func (d logFiles) recordSkips(v *version, u *unstable) skipFunc {
	return func(c *CorruptError) error {
		s := skippedBatches{openSince: c.Offset, offset: c.Offset}
		if u != nil {
			s.openSince = min(u.oldestOpen(), c.Offset)
		}
		if slices.Contains(v.skipped, s) {
			return nil
		}
		v.addSkipped(s)
		f, err := d.fs.Create(d.skippedPath(s))
		if err != nil {
			return ignoreDiskFull(err) // the log must open, so that retention can free space
		}
		return errors.Join(f.Close(), d.fs.SyncDir(d.dir))
	}
}

// addSkipped keeps v.skipped ordered by offset, and does not change the slice that other versions share.
func (v *version) addSkipped(s skippedBatches) {
	v.skipped = append(slices.Clone(v.skipped), s)
	slices.SortFunc(v.skipped, compareSkipped)
}

func compareSkipped(a, b skippedBatches) int { return cmp.Compare(a.offset, b.offset) }

// takeSkipped removes the skips at offsets in [from, to) from v, and returns them.
func (v *version) takeSkipped(from, to id.Offset) (taken []skippedBatches) {
	var kept []skippedBatches
	for _, s := range v.skipped {
		if from <= s.offset && s.offset < to {
			taken = append(taken, s)
		} else {
			kept = append(kept, s)
		}
	}
	v.skipped = kept
	return taken
}

// removeSkipped removes the files of skips. That need not be durable: Open examines a file that returns.
func (d logFiles) removeSkipped(skips []skippedBatches) error {
	for _, s := range skips {
		err := d.fs.Remove(d.skippedPath(s))
		if err != nil && !errors.Is(err, vfs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// forgetRepaired durably removes the producer snapshots that lack batches which can be read again, and then
// the files of those skips.
func (d logFiles) forgetRepaired(repaired []skippedBatches) error {
	err := d.removeSnapshotsAbove(slices.MinFunc(repaired, compareSkipped).offset)
	if err != nil {
		return err
	}
	return d.removeSkipped(repaired)
}

// deriveAfterRepair derives producers and transactions again if they lack batches in [from, to), which was rewritten.
func (re *Repairer) deriveAfterRepair(from, to id.Offset) error {
	re.segments.writer.Lock()
	defer re.segments.writer.Unlock()
	v, err := re.segments.writable()
	if err != nil {
		return err
	}
	next := *v
	repaired := next.takeSkipped(from, to)
	if len(repaired) == 0 {
		return nil
	}
	err = re.deriveAgain(&next, repaired)
	if err != nil {
		return re.durability.fail("rebuild the producer state after a repair", err)
	}
	return nil
}

// deriveAgain completes and publishes next. The writer lock is held.
func (re *Repairer) deriveAgain(next *version, repaired []skippedBatches) error {
	err := re.files.forgetRepaired(repaired)
	if err != nil {
		return err
	}
	asOf, found, err := re.replayer.rebuildProducers(next, re.producers.byID.lastSeen)
	if err != nil {
		return err
	}
	next.gen++
	next.sealed = slices.Clone(next.sealed)
	for i, s := range next.sealed {
		next.sealed[i] = new(*s) // loadAborted changes it
	}
	re.segments.replacing.Lock() // readers open the transaction indexes by name
	defer re.segments.replacing.Unlock()
	err = re.replayer.loadAborted(next, asOf, found)
	if err != nil {
		return err
	}
	re.segments.publish(next)
	return nil
}
