package log

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/conversion"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// growthFile lists the segments that an import has enlarged by converting them. Each line has a base
// offset, the size after the import, and the bytes that conversion added. A wrong or outdated line
// can only delay a deletion. Migrations up to version 0.8.0 wrote it. Later ones record the growth in
// the metadata, where it holds for every replica.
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
func StoredGrowth(l *Log, g conversion.Growth, from id.Offset) int64 {
	bytes := g.From(from)
	for _, s := range l.view.Load().sealed {
		if bytes <= 0 {
			break
		}
		if s.base >= from {
			bytes -= max(s.size-s.storedSize(), 0)
		}
	}
	return max(bytes, 0)
}

// DiscountConversion reduces the sizes in a result of l.Segments by what an import's conversion has
// added, so that retention.bytes keeps the records that Kafka would keep.
func DiscountConversion(l *Log, segments []SegmentInfo) error {
	data, err := vfs.ReadFile(l.files.fs, filepath.Join(l.files.dir, growthFile))
	if errors.Is(err, vfs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	type converted struct{ size, growth int64 }
	imported := map[id.Offset]converted{}
	for line := range strings.Lines(string(data)) {
		var base id.Offset
		var c converted
		_, err := fmt.Sscanf(line, growthFormat, &base, &c.size, &c.growth)
		plausible := 0 < c.growth && c.growth < c.size // the file has no checksum
		if err == nil && plausible {
			imported[base] = c
		}
	}
	for i, s := range segments {
		c := imported[s.Base]
		if s.Size < c.size { // truncated or compacted since
			c.growth = int64(float64(s.Size) * float64(c.growth) / float64(c.size))
		}
		segments[i].Size -= c.growth
	}
	return nil
}
