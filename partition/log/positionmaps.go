package log

import (
	"errors"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/upconvert"
)

// positionMaps reads, rebuilds and removes the NNN.posmap files of a log's mapped segments (mapped.go). It never
// changes a .log file. The files are its only state, so tools use it for logs that are not open.
//
// Invariants:
//   - A segment is converted only through a map that has its base offset, and not once its file was replaced.
//   - A segment's indexes are durably gone before its map is replaced.
type positionMaps struct {
	fs  vfs.FS
	dir string
}

func (d logFiles) positionMaps() positionMaps { return positionMaps(d) }

func (m positionMaps) path(base id.Offset) string { return segmentPath(m.dir, base, positionMapSuffix) }

// openSegment opens a segment for Open, and rebuilds or removes a map that does not match it.
func (m positionMaps) openSegment(base id.Offset) (vfs.File, error) {
	stored, err := m.fs.OpenRW(segmentPath(m.dir, base, logSuffix))
	if err != nil {
		return nil, err
	}
	layout, err := m.layoutOf(base, stored)
	switch {
	case errors.Is(err, vfs.ErrNotExist): // an ordinary segment
		return stored, nil
	case errors.Is(err, errObsoleteMap):
		err = m.remove(base)
		if err == nil {
			return stored, nil
		}
	case errors.Is(err, upconvert.ErrBadMap):
		layout, err = m.replace(base, stored)
	}
	if err != nil {
		return nil, errors.Join(err, stored.Close())
	}
	return m.converted(stored, layout), nil
}

// converted presents the stored bytes of a mapped segment as v2 batches.
func (m positionMaps) converted(stored vfs.File, layout upconvert.Layout) vfs.File {
	return upconvert.Open(m.source(layout.Base, stored), layout)
}

func (m positionMaps) source(base id.Offset, stored vfs.File) upconvert.Source {
	return upconvert.Source{
		Stored:     stored,
		FS:         vfs.ZeroUnreadableIn(m.fs),
		MapPath:    m.path(base),
		WithCodecs: toUpConvert.WithCodecs,
	}
}

// errObsoleteMap means that the .log file is the placeholder for a lost one, or the converted copy
// that an interrupted linkedSegments.replaceByCopy has left.
var errObsoleteMap = errors.New("the position map belongs to a replaced segment")

// layoutOf returns vfs.ErrNotExist for a segment without a map.
func (m positionMaps) layoutOf(base id.Offset, stored vfs.File) (upconvert.Layout, error) {
	layout, err := upconvert.ReadLayout(vfs.ZeroUnreadableIn(m.fs), m.path(base))
	if err != nil {
		return layout, err
	}
	if layout.Base != base {
		return layout, upconvert.ErrBadMap
	}
	size, err := stored.Size()
	if err != nil {
		return layout, err
	}
	// A replaced file is empty, or has exactly the converted size. Only then is its format examined.
	mayBeReplaced := size == 0 || size == layout.Size
	if !mayBeReplaced {
		return layout, nil
	}
	err = rejectLegacySegment(m.fs, stored.Name())
	switch {
	case err == nil: // it has no message of an old format
		return layout, errObsoleteMap
	case errors.Is(err, ErrLegacyFormat): // conversion happens to preserve the size
		return layout, nil
	}
	return layout, err
}

// build derives a segment's map from its .log file.
func (m positionMaps) build(base id.Offset, stored vfs.File) (upconvert.Layout, []byte, error) {
	bases, err := offsetsOf(m.fs, m.dir, logSuffix)
	if err != nil {
		return upconvert.Layout{}, nil, err
	}
	end := All
	next, _ := slices.BinarySearch(bases, base+1)
	if next < len(bases) {
		end = bases[next]
	}
	epochs, _ := readEpochs(m.fs, m.dir) // old messages have epoch 0 unless v2 batches precede them
	return upconvert.Rebuild(m.source(base, stored), base, end, max(epochAt(epochs, base), 0))
}

// replace durably rebuilds a map. It removes the indexes first, because positions may change.
func (m positionMaps) replace(base id.Offset, stored vfs.File) (upconvert.Layout, error) {
	layout, data, err := m.build(base, stored)
	if err == nil {
		err = removeFiles(m.fs, m.dir, base, indexSuffix, timeIndexSuffix)
	}
	if err == nil {
		err = m.fs.SyncDir(m.dir)
	}
	if err == nil {
		err = vfs.WriteFileAtomic(m.fs, m.path(base), data)
	}
	return layout, err
}

// remove durably removes a map. One that returned after a crash would misread later records.
func (m positionMaps) remove(base id.Offset) error {
	err := removeFiles(m.fs, m.dir, base, positionMapSuffix)
	if err != nil {
		return err
	}
	return m.fs.SyncDir(m.dir)
}

// copyAside durably copies the map of a segment that is about to be moved into dir. A lost map
// becomes an empty one, which readers rebuild.
func (m positionMaps) copyAside(base id.Offset, dir string) error {
	data, err := readChecked(m.fs, m.path(base))
	if err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return err
	}
	return vfs.WriteFileAtomic(m.fs, segmentPath(dir, base, positionMapSuffix), data)
}
