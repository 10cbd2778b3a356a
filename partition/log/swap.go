package log

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A swap replaces consecutive sealed segments by one new segment, which a compaction or a repair has written
// and synced as a .tmp file. It takes these steps:
//
//  1. Store in the file "compacted" what the new segment may lack (compactionstate.go).
//  2. Rename the new segment to <base>-<next>.swap, where next is the base of the following segment. This commits.
//  3. Remove the segments in [base, next), with their indexes.
//  4. Rename the .swap file to <base>.log, write its indexes, and publish the new version.
//
// Each of the first three is durable before the next. After a crash, Open removes a .tmp file, and
// repeats steps 3 and 4 for a .swap file. The log thus has either all old segments or the new one.
const swapSuffix = ".swap"

// notCompacted, as replacedBy, says that a new segment has no holes that the old one lacked.
const notCompacted id.Offset = -1

// segmentSwap is one swap. It owns the new segment's file, and takes the steps on disk. A swapper takes the locks,
// orders the steps and publishes the result.
//
// Invariant: the log's segments are unchanged until commit. After an error in install, the files may differ from
// the version, so the log must fail.
type segmentSwap struct {
	files       logFiles
	temp        string     // the path of the new segment, which is synced and closed
	replacement *active    // its indexes and aborted transactions
	old         []*segment // consecutive, and at least one
	// These say what the new segment lacks. deletesFrom is above every tombstone and marker that was removed,
	// and replacedBy is above every record that superseded a removed one. The log's own bounds, DeletesFrom and
	// ReplacedBy, are durably raised to them first, because replicas use those to decide whether they can
	// continue from a log. A repair passes 0 and notCompacted, which raise nothing.
	deletesFrom, replacedBy id.Offset
}

// next is the base of the segment that follows the old ones.
func (s *segmentSwap) next() id.Offset { return s.old[len(s.old)-1].next }

// committedPath is the name of the new segment between commit and install.
func (s *segmentSwap) committedPath() string {
	return swapPath(s.files.dir, s.replacement.base, s.next())
}

// findOld returns the position of the old segments in v.sealed, and whether they are all there.
func (s *segmentSwap) findOld(v *version) (first int, allInLog bool) {
	first = slices.Index(v.sealed, s.old[0])
	end := first + len(s.old)
	if first < 0 || end > len(v.sealed) {
		return 0, false
	}
	return first, slices.Equal(v.sealed[first:end], s.old)
}

// abandon removes the new segment of a swap that is not committed. It returns cause with any further error.
func (s *segmentSwap) abandon(cause error) error {
	return errors.Join(cause, s.files.fs.Remove(s.temp))
}

// commit takes steps 1 and 2.
//
// If either fails, the old segments and the version are unchanged, and the log stays writable. A failed rename
// leaves the .tmp file, which the next attempt overwrites or Open removes. It also leaves the raised bounds,
// which merely overstate what the log lacks. The rename becomes durable with the first sync of finishSwap.
func (s *segmentSwap) commit(state *compactionState) error {
	// Until the file "compacted" exists, Open takes a missing offset for corruption.
	hasFirstHole := !state.holes.Load() && s.replacedBy != notCompacted
	raisesBounds := s.deletesFrom > state.deletesCompleteFrom() || s.replacedBy > state.replaced()
	if hasFirstHole || raisesBounds {
		err := state.raiseBounds(s.deletesFrom, s.replacedBy)
		if err != nil {
			return s.abandon(err)
		}
	}
	//plant:swap-order for _, old := range s.old { _ = removeFiles(s.files.fs, s.files.dir, old.base, logSuffix) }
	return s.files.fs.Rename(s.temp, s.committedPath())
}

// install takes steps 3 and 4, except for publishing, and returns the new segment. txnIndexed says that each
// sealed segment of the log has a transaction index.
func (s *segmentSwap) install(txnIndexed bool) (*segment, error) {
	a := s.replacement
	err := s.files.finishSwap(s.committedPath(), a.base, s.next())
	if err != nil {
		return nil, err
	}
	a.log, err = s.files.fs.OpenRW(segmentPath(s.files.dir, a.base, logSuffix))
	if err == nil {
		err = a.writeIndexes(s.files.fs, s.files.dir)
	}
	if err == nil && txnIndexed {
		err = writeAborted(s.files.fs, s.files.dir, a.base, a.aborted)
	}
	if err != nil {
		return nil, err
	}
	return a.seal(s.next()), nil
}

// swapper carries out the swaps of one log. It takes the writer lock, and blocks readers while files are renamed.
type swapper struct {
	segments   *segmentSet
	durability *durability
	compaction *compactionState
	producers  *producerState
}

// swap carries out s and returns the new segment. It returns errTruncated if the old ones are no longer in the log.
func (sw *swapper) swap(s *segmentSwap) (*segment, error) {
	installed, err := sw.publishSwap(s)
	if err != nil {
		return nil, err
	}
	for _, old := range s.old { // closing a removed file frees its blocks, which appends must not wait for
		err = errors.Join(err, old.log.Close())
	}
	return installed, err
}

// publishSwap is swap, but leaves the files of the old segments open.
func (sw *swapper) publishSwap(s *segmentSwap) (*segment, error) {
	sw.segments.writer.Lock()
	defer sw.segments.writer.Unlock()
	v, err := sw.segments.writable()
	if err != nil {
		return nil, s.abandon(err)
	}
	first, allInLog := s.findOld(v)
	if !allInLog { // the new segment would bring back records that were truncated or deleted meanwhile
		return nil, s.abandon(errTruncated)
	}
	err = s.commit(sw.compaction)
	if err != nil {
		return nil, err
	}
	// Readers open files by name and must not see the new content through the old version.
	sw.segments.replacing.Lock()
	defer sw.segments.replacing.Unlock()
	installed, err := s.install(sw.producers.txnIndexed)
	if err != nil {
		return nil, sw.durability.fail("swap in a compacted segment", err)
	}
	changed := *v
	changed.gen++
	changed.sealed = slices.Concat(v.sealed[:first], []*segment{installed}, v.sealed[first+len(s.old):])
	sw.segments.publish(&changed)
	return installed, nil
}

func swapPath(dir string, base, next id.Offset) string {
	return filepath.Join(dir, fmt.Sprintf("%020d-%020d%s", int64(base), int64(next), swapSuffix))
}

func parseSwapName(name string) (base, next id.Offset, ok bool) {
	rest, hasSuffix := strings.CutSuffix(name, swapSuffix)
	from, to, _ := strings.Cut(rest, "-")
	b, errBase := strconv.ParseInt(from, 10, 64)
	n, errNext := strconv.ParseInt(to, 10, 64)
	return id.Offset(b), id.Offset(n), hasSuffix && errBase == nil && errNext == nil
}

// finishSwaps completes the compactions that were committed, and returns the names in the directory afterwards.
func (d logFiles) finishSwaps() ([]string, error) {
	before, err := d.fs.ReadDir(d.dir)
	if err != nil {
		return nil, err
	}
	after := before
	for _, name := range before {
		base, next, isSwap := parseSwapName(name)
		if !isSwap {
			continue
		}
		err = d.finishSwap(filepath.Join(d.dir, name), base, next)
		if err != nil {
			return nil, err
		}
		after, err = d.fs.ReadDir(d.dir)
		if err != nil {
			return nil, err
		}
	}
	return after, nil
}

// finishSwap removes the segments that the .swap file ready replaces, and renames it to .log. Each
// step is idempotent and durable before the next. The rename becomes durable with the next
// directory sync; until then Open may have to repeat it.
func (d logFiles) finishSwap(ready string, base, next id.Offset) error {
	//plant:swap-unsynced skip
	if err := d.fs.SyncDir(d.dir); err != nil {
		return err
	}
	names, err := d.fs.ReadDir(d.dir)
	if err != nil {
		return err
	}
	isReplaced := func(at id.Offset) bool { return base <= at && at < next }
	for _, n := range names {
		if at, ok := parseSegmentName(n, logSuffix); ok && isReplaced(at) {
			err := removeFiles(d.fs, d.dir, at, logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix)
			if err != nil {
				return err
			}
		}
		// A map is looked for by its own name, because a crash may have left it without its segment.
		if at, ok := parseSegmentName(n, positionMapSuffix); ok && isReplaced(at) {
			err := removeFiles(d.fs, d.dir, at, positionMapSuffix)
			if err != nil {
				return err
			}
		}
	}
	if err := d.fs.SyncDir(d.dir); err != nil {
		return err
	}
	return d.fs.Rename(ready, segmentPath(d.dir, base, logSuffix))
}
