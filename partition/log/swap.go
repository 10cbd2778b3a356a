package log

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// A swap replaces consecutive sealed segments by one new segment, which a compaction or a repair has written
// and synced as a .tmp file. It takes these steps:
//
//  1. Store in the file "compacted" what the new segment may lack (compactionstate.go).
//  2. Rename the new segment to <base>-<next>.swap, where next is the base of the following segment. This commits.
//  3. Remove the segments in [base, next), with their indexes.
//  4. Rename the .swap file to <base>.log, write its indexes, and publish the new view.
//
// Each of the first three is durable before the next. After a crash, Open removes a .tmp file, and
// repeats steps 3 and 4 for a .swap file. The log thus has either all old segments or the new one.
const swapSuffix = ".swap"

// notCompacted, as replacedBy, says that a new segment has no holes that the old one lacked.
const notCompacted id.Offset = -1

// swap replaces the old segments with the compacted file called name, first raising DeletesFrom to
// deletesFrom and ReplacedBy to replacedBy. It returns errTruncated if they are no longer in the log.
func (l *Log) swap(name string, old []*segment, a *active, deletesFrom, replacedBy id.Offset) (*segment, error) {
	compacted, err := l.publishSwap(name, old, a, deletesFrom, replacedBy)
	if err != nil {
		return nil, err
	}
	for _, s := range old { // closing a removed file frees its blocks, which appends must not wait for
		err = errors.Join(err, s.log.Close())
	}
	return compacted, err
}

// CommitsCompaction reports whether an append would wait for a compaction, which may take a dozen syncs.
func (l *Log) CommitsCompaction() bool { return l.committingCompaction.Load() }

func (l *Log) lockToCommitCompaction() (unlock func()) {
	l.writer.Lock()
	l.committingCompaction.Store(true)
	return func() {
		l.committingCompaction.Store(false)
		l.writer.Unlock()
	}
}

// publishSwap is swap, but leaves the files of the old segments open.
func (l *Log) publishSwap(name string, old []*segment, a *active, deletesFrom, replacedBy id.Offset) (*segment, error) {
	defer l.lockToCommitCompaction()()
	v, err := l.writable()
	if err != nil {
		return nil, errors.Join(err, l.files.fs.Remove(name))
	}
	i := slices.Index(v.sealed, old[0])
	allInLog := i >= 0 && i+len(old) <= len(v.sealed) && slices.Equal(v.sealed[i:i+len(old)], old)
	if !allInLog { // the new segment would bring back records that were truncated or deleted meanwhile
		return nil, errors.Join(errTruncated, l.files.fs.Remove(name))
	}
	hasFirstHole := !l.compaction.holes.Load() && replacedBy != notCompacted
	raisesBounds := deletesFrom > l.DeletesFrom() || replacedBy > l.ReplacedBy()
	if hasFirstHole || raisesBounds {
		err := l.compaction.raiseBounds(deletesFrom, replacedBy)
		if err != nil {
			return nil, errors.Join(err, l.files.fs.Remove(name))
		}
	}
	next := old[len(old)-1].next
	ready := swapPath(l.files.dir, a.base, next)
	//plant:swap-order for _, s := range old { _ = removeFiles(l.files.fs, l.files.dir, s.base, logSuffix) }
	if err := l.files.fs.Rename(name, ready); err != nil {
		return nil, err
	}
	// Readers open files by name and must not see the new content through the old view.
	l.replacing.Lock()
	defer l.replacing.Unlock()
	if err := l.files.finishSwap(ready, a.base, next); err != nil {
		return nil, l.durability.fail("swap in a compacted segment", err)
	}
	f, err := l.files.fs.OpenRW(segmentPath(l.files.dir, a.base, logSuffix))
	if err == nil {
		a.log = f
		err = a.writeIndexes(l.files.fs, l.files.dir)
	}
	if err == nil && l.producers.txnIndexed {
		err = writeAborted(l.files.fs, l.files.dir, a.base, a.aborted)
	}
	if err != nil {
		return nil, l.durability.fail("swap in a compacted segment", err)
	}
	compacted := a.seal(next)
	changed := *v
	changed.gen++
	changed.sealed = slices.Concat(v.sealed[:i], []*segment{compacted}, v.sealed[i+len(old):])
	l.publish(&changed)
	return compacted, nil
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
