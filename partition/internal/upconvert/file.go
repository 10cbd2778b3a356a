// Package upconvert presents a sealed segment that holds messages of format v0 or v1 as a read-only
// file of v2 batches. A migration can thus hard-link such a segment instead of copying it, while the
// log sees one format.
//
// The stored file is Kafka's segment. An entry is one of its messages, compressed wrappers or v2
// batches, and becomes exactly one batch. A position map divides the entries into blocks, and gives
// the position of each block before and after conversion. The map is derived data: it can be
// rebuilt from an intact stored file. See docs/dev/design/migration-logs.md.
package upconvert

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

var errReadOnly = errors.New("a segment in an old message format is read-only")

// Source is what a File reads.
type Source struct {
	Stored  vfs.File
	FS      vfs.FS
	MapPath string
	// WithCodecs lends codecs to a function, which it may call more than once.
	WithCodecs func(func(*record.Codecs) error) error
}

// File is the converted form of a stored file. Corrupt and unreadable entries read as zeros, which are
// no valid batch, and the others keep their positions. It has no descriptor, so sendfile cannot bypass it.
type File struct {
	source     Source
	layout     Layout
	corrupt    atomic.Bool
	unreadable atomic.Pointer[vfs.UnreadableError] // see LastUnreadable

	mu      sync.Mutex
	rebuilt []byte // replaces an unusable map file; otherwise nil
}

// Open returns a File that owns source.Stored. It reads nothing yet.
func Open(source Source, layout Layout) *File { return &File{source: source, layout: layout} }

// Layout returns the header of the file's position map.
func (f *File) Layout() Layout { return f.layout }

// SawCorruption reports whether a read has returned zeros in place of corrupt entries.
func (f *File) SawCorruption() bool { return f.corrupt.Load() }

// LastUnreadable returns the first unreadable block of the stored file that the latest such read has met, or nil.
func (f *File) LastUnreadable() *vfs.UnreadableError { return f.unreadable.Load() }

// ReadAt implements vfs.File.
func (f *File) ReadAt(p []byte, position int64) (int, error) {
	if position < 0 {
		return 0, &fs.PathError{Op: "read", Path: f.Name(), Err: fs.ErrInvalid}
	}
	want := int(max(0, min(int64(len(p)), f.layout.Size-position)))
	n := partlyRead.copyTo(p[:want], f, position)
	if n < want {
		err := f.convertInto(p[n:want], position+int64(n))
		if err != nil {
			return n, fmt.Errorf("read %s: %w", f.Name(), err)
		}
	}
	if want < len(p) {
		return want, io.EOF
	}
	return want, nil
}

// convertInto fills p, which must end within the file.
func (f *File) convertInto(p []byte, position int64) error {
	bounds, err := f.boundaries(position, position+int64(len(p)))
	if err != nil {
		return err
	}
	var b block
	metUnreadable := false
	for i := 0; len(p) > 0; i++ {
		err := b.load(f.source, bounds[i], bounds[i+1])
		if err != nil {
			return err
		}
		if len(b.unreadable) > 0 && !metUnreadable {
			metUnreadable = true
			f.unreadable.Store(b.unreadable[0])
		}
		n := copy(p, b.converted[position-bounds[i].converted:])
		// A block that was read in part is cached for the next read (cache.go), which then owns its buffer. A
		// corrupt one is not cached, so the next read tries the disk again.
		if b.corrupt {
			f.corrupt.Store(true)
		} else if n < len(b.converted) {
			partlyRead.put(f, bounds[i].converted, b.converted)
			b.converted = nil
		}
		p = p[n:]
		position += int64(n)
	}
	return nil
}

// boundaries returns those of the blocks that overlap the converted bytes [from, to).
//
// If the map file is lost or corrupt, it rebuilds the map in memory, which converts the whole stored file once.
func (f *File) boundaries(from, to int64) ([]boundary, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.rebuilt == nil {
		bounds, err := f.searchMapFile(from, to)
		if !errors.Is(err, ErrBadMap) && !errors.Is(err, vfs.ErrNotExist) {
			return bounds, err
		}
		layout, data, err := Rebuild(f.source, f.layout.Base, f.layout.End, f.layout.Epoch)
		if err != nil {
			return nil, err
		}
		if layout != f.layout {
			return nil, f.source.outdated()
		}
		f.rebuilt = data
	}
	return f.layout.search(bytes.NewReader(f.rebuilt), from, to)
}

func (f *File) searchMapFile(from, to int64) ([]boundary, error) {
	m, err := f.source.FS.Open(f.source.MapPath)
	if err != nil {
		return nil, err
	}
	defer func() { _ = m.Close() }()
	return f.layout.search(m, from, to)
}

// outdated is deliberately not a record.ErrCorrupt: the records are intact, and must not be truncated.
func (s Source) outdated() error {
	return fmt.Errorf("the position map does not match the converted messages; stop the broker, delete %s and start it again to rebuild the map",
		s.MapPath)
}

// Size returns the size after conversion.
func (f *File) Size() (int64, error) { return f.layout.Size, nil }

// Name returns the path of the stored file.
func (f *File) Name() string { return f.source.Stored.Name() }

// Close closes the stored file.
func (f *File) Close() error { return f.source.Stored.Close() }

// Sync syncs the stored file.
func (f *File) Sync() error { return f.source.Stored.Sync() }

// WriteAt always fails.
func (f *File) WriteAt([]byte, int64) (int, error) { return 0, f.refuse("write") }

// Truncate always fails.
func (f *File) Truncate(int64) error { return f.refuse("truncate") }

// Allocate always fails.
func (f *File) Allocate(int64) error { return f.refuse("allocate") }

func (f *File) refuse(op string) error {
	return &fs.PathError{Op: op, Path: f.Name(), Err: errReadOnly}
}
