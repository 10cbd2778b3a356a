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
func (re *Repairer) IndexBehindCorruption(offset id.Offset) error {
	v := re.segments.current.Load()
	i := v.find(offset)
	if i == len(v.sealed) {
		return nil
	}
	r := re.reader.segment(v, i)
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
	return re.addIndexEntries(v.sealed[i], added)
}

// addIndexEntries durably adds entries to the offset index of a sealed segment, unless that has left the log.
func (re *Repairer) addIndexEntries(s *segment, added []indexEntry) error {
	re.segments.writer.Lock()
	defer re.segments.writer.Unlock()
	v, err := re.segments.writable()
	if err != nil || !slices.Contains(v.sealed, s) {
		return err
	}
	old, _, err := loadIndexes(re.files.fs, re.files.dir, s.base, s.size)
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
	return vfs.WriteFileAtomic(re.files.fs, segmentPath(re.files.dir, s.base, indexSuffix), encodeIndex(index))
}
