package log

import (
	"cmp"
	"errors"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// IndexBehindCorruption makes the valid batches behind a corrupt header readable, after a read of an offset
// has failed. Reads pass such a header only at an index entry, and thinning leaves up to 171 KiB between
// those, so it adds one for the first valid batch. It does nothing in the active segment.
//
// Errors: ErrClosed, ErrFailed, I/O errors.
func (l *Log) IndexBehindCorruption(offset id.Offset) error {
	v := l.view.Load()
	i := v.find(offset)
	if i == len(v.sealed) {
		return nil
	}
	r := l.reader.segment(v, i)
	var added []indexEntry
	behindCorruption := false
	visit := func(b record.Batch, position int64) {
		if behindCorruption {
			added = append(added, indexEntry{offset: uint32(b.LastOffset() - r.base), position: uint32(position)})
		}
		behindCorruption = false
	}
	skip := func(scanEnd, id.Offset) error {
		behindCorruption = true
		return nil
	}
	// The walk may be long, so appends do not wait for it.
	// It calls skip for each corrupt range, and then visit for the first valid batch behind that.
	err := r.walkPastCorruption(r.batchNotAfter(offset), offset+1, visit, skip)
	if err != nil || len(added) == 0 {
		return err
	}
	return l.addIndexEntries(v.sealed[i], added)
}

// addIndexEntries durably adds entries to the offset index of a sealed segment, unless that has left the log.
func (l *Log) addIndexEntries(s *segment, added []indexEntry) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	v, err := l.writable()
	if err != nil || !slices.Contains(v.sealed, s) {
		return err
	}
	old, _, err := loadIndexes(l.files.fs, l.files.dir, s.base, s.size)
	if errors.Is(err, errBadIndex) || errors.Is(err, vfs.ErrNotExist) {
		return nil // the next Open rebuilds it, with such entries
	}
	if err != nil {
		return err
	}
	index := slices.Concat(old, added)
	slices.SortFunc(index, func(a, b indexEntry) int { return cmp.Compare(a.position, b.position) })
	index = slices.Compact(index)
	if len(index) == len(old) {
		return nil
	}
	return vfs.WriteFileAtomic(l.files.fs, segmentPath(l.files.dir, s.base, indexSuffix), encodeIndex(index))
}
