package log

import (
	"bytes"
	"errors"
	"path/filepath"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/upconvert"
)

// A mapped segment is a sealed segment that a migration has linked although it holds messages of
// format v0 or v1. It is read through an upconvert.File, which converts the stored bytes to v2 batches.
// Its position map, NNN.posmap, relates positions in the converted bytes to those in the stored ones.
// The layout is the map's header, which has the base offset and both sizes. A map can be rebuilt from
// the .log file, so one that is lost or corrupt costs only time (positionmaps.go).
//
// Invariants:
//   - The segment's size, its indexes and all positions refer to the converted bytes.
//   - Its .log file never changes. linkedSegments (hardlink.go) replaces it by the converted bytes first.
//   - The map outlives a .log file that is part of the log, and is durably gone before other
//     records are written under that name.
const positionMapSuffix = ".posmap"

// toUpConvert is separate from ToRead, so that reading mapped segments cannot block old clients.
var toUpConvert = newUnpacking()

// storedSize is the number of bytes that the segment's records take on disk.
func (s *segment) storedSize() int64 {
	if f, ok := s.log.(*upconvert.File); ok {
		return f.Layout().To - f.Layout().From
	}
	return s.size
}

// GrowthOf returns by how many bytes a new replica of l is larger than l.Size, because it stores the
// mapped segments in format v2. The result is negative if they are smaller in that format.
func GrowthOf(l *Log) (bytes int64) {
	for _, s := range l.segments.current.Load().sealed {
		bytes += s.size - s.storedSize()
	}
	return bytes
}

// CheckMapped verifies about maxBytes of a mapped segment from an offset on, by the checksums of its
// stored messages. It converts nothing. It returns the offset at which to continue, and the bytes read.
// next is from if the segment is not mapped, or something in it looks wrong. Read must then decide.
func CheckMapped(l *Log, from id.Offset, maxBytes int) (next id.Offset, read int, err error) {
	l.segments.replacing.RLock()
	defer l.segments.replacing.RUnlock()
	v := l.segments.current.Load()
	r := l.reader.segment(v, v.find(from))
	f, mapped := r.log.(*upconvert.File)
	if !mapped {
		return from, 0, nil
	}
	next, read, err = f.Check(from, int64(r.floor(int64(from-r.base)).position), maxBytes, r.holes)
	if l.segments.current.Load().gen != v.gen || v.closed { // the file may have been closed
		return from, 0, nil
	}
	return next, read, err
}

// ReadMapped returns about maxBytes of a mapped segment as they are stored, for
// record.Codecs.DownConvertStored, which also takes base. It returns no entries if from is not in such
// a segment, if offsets may be missing, or if anything looks wrong. Read must then decide.
func ReadMapped(l *Log, from id.Offset, maxBytes int) (entries []byte, base id.Offset, err error) {
	_, _, mapped := l.reader.mappedAt(l.segments.current.Load(), from)
	if !mapped { // most reads need not wait while files are replaced
		return nil, 0, nil
	}
	l.segments.replacing.RLock()
	defer l.segments.replacing.RUnlock()
	v := l.segments.current.Load()
	f, i, mapped := l.reader.mappedAt(v, from)
	if !mapped {
		return nil, 0, nil
	}
	r := l.reader.segment(v, i)
	// ReadStored needs the position of a batch that ends before from, hence the index entry for from-1.
	entries, base, err = f.ReadStored(from, int64(r.floor(int64(from-r.base)-1).position), maxBytes)
	if l.segments.current.Load().gen != v.gen || v.closed { // the file may have been closed
		return nil, 0, nil
	}
	return entries, base, err
}

// mappedAt returns the mapped segment that ReadMapped can read an offset from, and its index in v.sealed.
func (lr *logReader) mappedAt(v *version, offset id.Offset) (f *upconvert.File, i int, ok bool) {
	i = v.find(offset)
	if offset < v.start || i == len(v.sealed) || lr.compaction.holes.Load() {
		return nil, 0, false
	}
	f, ok = v.sealed[i].log.(*upconvert.File)
	return f, i, ok
}

func isMapped(f vfs.File) bool {
	_, mapped := f.(*upconvert.File)
	return mapped
}

// retryFrom returns where to repeat a search that the index entry near may have misled: normally the
// start of the segment. In a mapped segment that would convert all of it for every fetch that begins
// in a hole, so the search repeats from the closest entry that its batch confirms.
func (r *segmentReader) retryFrom(near indexEntry) indexEntry {
	for isMapped(r.log) && near.position > 0 {
		header := headerAt(r.log, int64(near.position), r.size, nil)
		if header != nil && header.LastOffset() == r.base+id.Offset(near.offset) {
			return near
		}
		near = r.lastEntry(indexBound{offset: int64(near.offset), position: int64(near.position) - 1})
	}
	return indexEntry{}
}

// HasPositionMap reports whether the segment file at path may hold messages of format v0 or v1.
func HasPositionMap(fsys vfs.FS, path string) (bool, error) {
	_, err := fsys.Stat(strings.TrimSuffix(path, logSuffix) + positionMapSuffix)
	if errors.Is(err, vfs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// OpenSegment opens a segment file of a closed log for reading, as v2 batches. It changes nothing.
func OpenSegment(fsys vfs.FS, path string) (vfs.File, error) {
	stored, err := fsys.Open(path)
	base, isLog := parseSegmentName(filepath.Base(path), logSuffix)
	if err != nil || !isLog {
		return stored, err
	}
	m := positionMaps{fsys, filepath.Dir(path)}
	layout, err := m.layoutOf(base, stored)
	if errors.Is(err, vfs.ErrNotExist) || errors.Is(err, errObsoleteMap) {
		return stored, nil
	}
	if errors.Is(err, upconvert.ErrBadMap) {
		layout, _, err = m.build(base, stored)
	}
	if err != nil {
		return nil, errors.Join(err, stored.Close())
	}
	return m.converted(stored, layout), nil
}

// keepCorruptOriginal links a corrupt mapped segment into dir, because a copy of f has zeros in
// place of the corrupt bytes. The caller syncs dir.
func (d logFiles) keepCorruptOriginal(f vfs.File, dir string) error {
	mapped, ok := f.(*upconvert.File)
	if !ok || !mapped.SawCorruption() {
		return nil
	}
	return d.keepOriginal(f, dir)
}

// keepOriginal links the file of a segment into dir. The caller syncs dir.
func (d logFiles) keepOriginal(f vfs.File, dir string) error {
	err := d.fs.Link(f.Name(), filepath.Join(dir, filepath.Base(f.Name())+".original.damaged"))
	if errors.Is(err, vfs.ErrExist) { // from an interrupted attempt
		return nil
	}
	return err
}

// In barnabas.closed, the layouts of a log's mapped segments precede its producer snapshot, each
// after layoutTag. Releases without mapped segments cannot decode such a snapshot. They fall back
// to Open, which returns ErrLegacyFormat, instead of taking the segments for corrupt.
const layoutTag = "MAP1"

func encodeLayouts(sealed []*segment) (data []byte) {
	for _, s := range sealed {
		if f, ok := s.log.(*upconvert.File); ok {
			data = append(append(data, layoutTag...), f.Layout().Encode()...)
		}
	}
	return data
}

// layouts are those of a log's mapped segments, by base offset.
type layouts map[id.Offset]upconvert.Layout

// cutLayouts returns no snapshot if a layout is not valid for this build.
func cutLayouts(data []byte) (_ layouts, snapshot []byte) {
	all := layouts{}
	size := len(layoutTag) + upconvert.LayoutSize
	for len(data) >= size && bytes.HasPrefix(data, []byte(layoutTag)) {
		layout, err := upconvert.DecodeLayout(data[len(layoutTag):size])
		if err != nil {
			return nil, nil
		}
		all[layout.Base] = layout
		data = data[size:]
	}
	return all, data
}

// fileSize is the size that a segment's .log file should have.
func (all layouts) fileSize(s *segment) int64 {
	if layout, ok := all[s.base]; ok {
		return layout.FileSize
	}
	return s.size
}

// openLater opens a sealed segment without accessing the disk.
func (all layouts) openLater(d logFiles, base id.Offset) vfs.File {
	stored := vfs.OpenLater(d.fs, segmentPath(d.dir, base, logSuffix))
	if layout, ok := all[base]; ok {
		return d.positionMaps().converted(stored, layout)
	}
	return stored
}
