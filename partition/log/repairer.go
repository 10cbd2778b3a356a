package log

import (
	"errors"
	"slices"
	"sort"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Repairer finds and repairs the corruption of one log. It overwrites corrupt batches with another replica's
// (patch.go), rewrites a segment without them (rewrite.go), reads past them (salvage.go, reindex.go), and rebuilds
// transaction indexes.
//
// Its methods may run concurrently with appends and reads. They walk segments without the writer lock, and take it
// for a change, which they drop if the segment has meanwhile left the log.
type Repairer struct {
	files      logFiles
	segments   *segmentSet
	durability *durability
	producers  *producerState
	reader     *logReader
	replayer   *replayer
	swapper    *swapper
	read       func(Fetch) ([]byte, error) // Log.Read
}

// Repairer returns the means to repair the log.
func (l *Log) Repairer() *Repairer {
	return &Repairer{
		files: l.files, segments: &l.segments, durability: &l.durability, producers: &l.producers,
		reader: &l.reader, replayer: &l.replayer, swapper: &l.swapper, read: l.Read,
	}
}

// NextReadable returns a readable offset after a corrupt one, or the log end. It is the first such
// offset unless there is more corruption nearby.
func (re *Repairer) NextReadable(damaged id.Offset) id.Offset {
	end := re.segments.current.Load().end
	sound := func(ahead int) bool {
		_, err := re.read(Fetch{Offset: min(damaged+id.Offset(ahead), end), UpTo: All, MinOneBatch: true})
		return !errors.Is(err, record.ErrCorrupt)
	}
	// The distance doubles until a read succeeds, and a binary search then finds the nearest such offset.
	far := 1
	for damaged+id.Offset(far) < end && !sound(far) {
		far *= 2
	}
	return min(damaged+id.Offset(sort.Search(far, sound)), end)
}

// RebuildTxnIndexes rebuilds the sealed segments' transaction indexes that lack an entry, and returns
// their number. A stale file restored from a backup would pass its checksum. It reads only headers
// and may run concurrently with other calls. rest is called after each segment; its error stops the
// scan. So does a *CorruptError, because an index must not be rebuilt from part of the log.
func (re *Repairer) RebuildTxnIndexes(rest func() error) (rebuilt int, err error) {
	re.segments.writer.Lock()
	v := re.segments.current.Load()
	indexed := re.producers.txnIndexed
	re.segments.writer.Unlock()
	if !indexed {
		return 0, nil
	}
	ps := producers{}
	u := &unstable{}
	for i, s := range v.sealed {
		var found []aborted
		err := re.reader.headersOf(v, i, 0, All, func(b record.Batch) {
			began, ended := ps.update(b, 0)
			if a := u.note(b, began, ended); a != nil {
				found = append(found, *a)
			}
		}, failOnCorruption)
		if err != nil && !slices.Contains(re.segments.versionAfterRenames().sealed, s) {
			return rebuilt, nil // the segment was truncated, compacted or deleted during the walk
		}
		wrote := false
		if err == nil {
			wrote, err = re.repairTxnIndex(s, found)
		}
		if wrote {
			rebuilt++
		}
		err = errors.Join(err, rest())
		if err != nil {
			return rebuilt, err
		}
	}
	return rebuilt, nil
}

// repairTxnIndex rewrites a sealed segment's transaction index if it lacks an entry of found.
func (re *Repairer) repairTxnIndex(s *segment, found []aborted) (wrote bool, err error) {
	re.segments.writer.Lock()
	defer re.segments.writer.Unlock()
	v, err := re.segments.writable()
	if err != nil {
		return false, err
	}
	i := slices.Index(v.sealed, s)
	if i < 0 { // deleted, cut or compacted meanwhile
		return false, nil
	}
	listed, err := re.files.abortedOf(s)
	if errors.Is(err, errBadIndex) || errors.Is(err, vfs.ErrNotExist) {
		listed = nil
		err = nil
	}
	isUnlisted := func(a aborted) bool {
		return !slices.ContainsFunc(listed, func(b aborted) bool { return a.marker == b.marker })
	}
	if err != nil || !slices.ContainsFunc(found, isUnlisted) {
		return false, err
	}
	re.segments.replacing.Lock()
	defer re.segments.replacing.Unlock()
	if err := writeAborted(re.files.fs, re.files.dir, s.base, found); err != nil {
		return false, err
	}
	rebuilt := *s
	changed := *v
	rebuilt.aborted = len(found)
	rebuilt.unwrittenAborts = nil
	changed.gen++
	changed.sealed = slices.Clone(v.sealed)
	changed.sealed[i] = &rebuilt
	re.segments.publish(&changed)
	return true, nil
}
