package log

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
)

// A migration converts messages of format v0 and v1 to v2 batches, which may be larger. The difference is
// called growth. retention.bytes must not count it, or it would delete records that Kafka would have kept. This
// file finds the growth of a log's segments. A conversion.Growth lists it by ranges of offsets.

// growthFile lists the segments that an import has enlarged by converting them. Each line has a base
// offset, the size after the import, and the bytes that conversion added. A wrong or outdated line
// can only delay a deletion. Migrations up to release 0.8.0 wrote it. It is ignored once the
// metadata has the growth, which then holds for every replica.
const (
	growthFile   = "barnabas.growth"
	growthFormat = "%d %d %d\n"
)

func (d logFiles) writeGrowth(segments []ImportedSegment) error {
	var data []byte
	for i := range segments {
		if s := &segments[i]; s.Growth > 0 {
			data = fmt.Appendf(data, growthFormat, s.Base, s.Size, s.Growth)
		}
	}
	if len(data) > 0 {
		return d.updateImported(growthFile, data)
	}
	return ForgetConversion(d.fs, d.dir)
}

// ForgetConversion ends the discount for the closed log in dir. It is for a topic whose retention.bytes
// has been raised by the same growth, which must be allowed for only once.
func ForgetConversion(fsys vfs.FS, dir string) error {
	return vfs.RemoveAll(fsys, filepath.Join(dir, growthFile))
}

// StoredGrowth returns how much of a partition's growth is included in the sizes that l.Segments has for
// the segments from a base offset on. Mapped segments have Kafka's size already.
// g is a list of steps, each with an end offset and the bytes added since the previous one. g.From sums those that
// end above an offset.
func StoredGrowth(l *Log, g conversion.Growth, from id.Offset) int64 {
	bytes := g.From(from)
	for _, s := range l.segments.current.Load().sealed {
		if bytes <= 0 {
			break
		}
		if s.base >= from {
			bytes -= max(s.size-s.storedSize(), 0)
		}
	}
	return max(bytes, 0)
}

// convertedSegment is a line of growthFile.
type convertedSegment struct{ size, growth int64 }

// growthAt returns the growth of the segment at its present size.
func (c convertedSegment) growthAt(size int64) int64 {
	if size < c.size { // truncated or compacted since
		return int64(float64(size) * float64(c.growth) / float64(c.size))
	}
	return c.growth
}

// readGrowth returns the lines of growthFile by base offset.
func (d logFiles) readGrowth() (map[id.Offset]convertedSegment, error) {
	data, err := vfs.ReadFile(d.fs, filepath.Join(d.dir, growthFile))
	if errors.Is(err, vfs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	imported := map[id.Offset]convertedSegment{}
	for line := range strings.Lines(string(data)) {
		var base id.Offset
		var c convertedSegment
		_, err := fmt.Sscanf(line, growthFormat, &base, &c.size, &c.growth)
		plausible := 0 < c.growth && c.growth < c.size // the file has no checksum
		if err == nil && plausible {
			imported[base] = c
		}
	}
	return imported, nil
}

// DiscountConversion reduces the sizes in a result of l.Segments by what an import's conversion has
// added, so that retention.bytes keeps the records that Kafka would keep.
func DiscountConversion(l *Log, segments []SegmentInfo) error {
	imported, err := l.files.readGrowth()
	if err != nil {
		return err
	}
	for i, s := range segments {
		segments[i].Size -= imported[s.Base].growthAt(s.Size)
	}
	return nil
}

// ImportedGrowth returns the growth that l's own files show for the records from start on: that of the
// segments in growthFile, even if they have been evicted, and that of mapped segments.
// An evicted segment is one that was deleted locally because object storage has it.
func ImportedGrowth(l *Log, start id.Offset) (g conversion.Growth, err error) {
	imported, err := l.files.readGrowth()
	if err != nil {
		return nil, err
	}
	v := l.segments.current.Load()
	firstLocal := v.active.base
	grown := map[id.Offset]int64{v.active.base: imported[v.active.base].growthAt(v.active.size)} // by base offset
	for _, s := range v.sealed {
		firstLocal = min(firstLocal, s.base)
		grown[s.base] = max(imported[s.base].growthAt(s.size), s.size-s.storedSize())
	}
	for base, c := range imported {
		if base < firstLocal {
			grown[base] = c.growth
		}
	}
	bounds := append(slices.Sorted(maps.Keys(grown)), l.LogEnd())
	for i, end := range bounds[1:] {
		if bytes := grown[bounds[i]]; bytes > 0 && end > start {
			g = g.With(conversion.Span{From: bounds[i], To: end, Bytes: bytes})
		}
	}
	return g, nil
}
