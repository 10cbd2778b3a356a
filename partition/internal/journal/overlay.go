package journal

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// After a crash, acknowledged records may be only in the journal. This file lets read-only tools see them. When a
// segment is opened, its run (the journal's copies of its appends) is applied as in a replay, but the writes stay
// in memory as patches. To locate an entry is to find where its data is in the journal files.

// Overlay returns a file system whose Open shows segments as a replay would leave them, without
// changing anything. An open segment holds in memory only the journaled bytes that its file lacks.
func Overlay(fsys vfs.FS) vfs.FS { return &overlay{FS: fsys, dirs: map[string]*overlayDir{}} }

type overlay struct {
	vfs.FS
	mu   sync.Mutex
	dirs map[string]*overlayDir // by log directory
}

// groupEntries bounds the entries that one pass over a journal locates, unless a single run has more.
const groupEntries = 1 << 18

// overlayDir is the journal of one log directory. Segments are usually opened in the order of their
// paths, so neighbors form a group whose entries are located together.
type overlayDir struct {
	files   []*file                  // closed between calls
	runs    map[string]uint64        // by segment path
	groups  map[uint64]int           // by run
	located map[uint64][]storedEntry // the runs of one group, without data
}

// patch is a write that a replay would make.
type patch struct {
	position int64
	data     []byte
}

func (o *overlay) Open(path string) (vfs.File, error) {
	if !strings.HasSuffix(path, ".log") {
		return o.FS.Open(path)
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	dir := filepath.Dir(filepath.Dir(path))
	if o.dirs[dir] == nil {
		o.dirs[dir], err = o.load(dir)
		if err != nil {
			return nil, err
		}
	}
	f, err := o.FS.Open(path)
	if err != nil {
		return nil, err
	}
	patched := &patchedFile{File: f}
	if run, found := o.dirs[dir].runs[path]; found {
		err = o.dirs[dir].patch(o.FS, run, patched)
		for errors.Is(err, errRecycled) {
			err = o.dirs[dir].patch(o.FS, run, patched)
		}
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	return patched, nil
}

// load finds the runs of a log directory, and divides them into groups in the order of their paths.
func (o *overlay) load(dir string) (*overlayDir, error) {
	c, err := load(dir, fileNames[:], o.FS.Open)
	if err != nil {
		return nil, err
	}
	closeFiles(c.files...)
	if c.unreadable != nil { // the segments would seem to lack records
		return nil, c.unreadable
	}
	d := &overlayDir{files: c.files, runs: map[string]uint64{}, groups: map[uint64]int{}}
	byPath := func(a, b uint64) int { return cmp.Compare(c.runs[a].path, c.runs[b].path) }
	group, entries := 0, 0
	for _, id := range slices.SortedFunc(maps.Keys(c.runs), byPath) {
		r := c.runs[id]
		if entries+r.entries > groupEntries {
			group++
			entries = 0
		}
		entries += r.entries
		d.runs[filepath.Join(dir, r.path)] = id
		d.groups[id] = group
	}
	return d, nil
}

// patch applies a run to its segment. A running broker may remove or recycle a journal file at any
// time. The segments then have that file's entries, and what was read from it is void.
func (d *overlayDir) patch(fsys vfs.FS, run uint64, segment *patchedFile) error {
	for _, f := range slices.Clone(d.files) {
		reopened, err := fsys.Open(f.Name())
		if errors.Is(err, vfs.ErrNotExist) {
			d.forget(f)
			continue
		} else if err != nil {
			return err
		}
		f.File = reopened
		defer closeFiles(f)
	}
	err := d.locate(run)
	if err != nil {
		return err
	}
	segment.patches = nil
	const restarted = true // another process wrote the entries
	_, err = apply(segment, d.located[run], restarted)
	if err != nil {
		return err
	}
	for _, f := range d.files {
		recycled, err := f.recycled()
		if err != nil {
			return err
		}
		if recycled {
			d.forget(f)
			return errRecycled
		}
	}
	return nil
}

// errRecycled means that patch must be repeated. It occurs at most once for each file.
var errRecycled = errors.New("the journal file was recycled")

// forget drops a journal file that a running broker has removed or recycled, and what was located in it.
func (d *overlayDir) forget(gone *file) {
	d.files = slices.DeleteFunc(d.files, func(f *file) bool { return f == gone })
	d.located = nil
}

// locate ensures that d.located has the group of a run.
func (d *overlayDir) locate(run uint64) error {
	if _, found := d.located[run]; found || len(d.files) == 0 {
		return nil
	}
	d.located = map[uint64][]storedEntry{}
	for id, group := range d.groups {
		if group == d.groups[run] {
			d.located[id] = nil
		}
	}
	err := eachEntry(d.files, func(id uint64, _ []byte, e storedEntry) {
		if entries, wanted := d.located[id]; wanted {
			e.data = nil
			d.located[id] = append(entries, e)
		}
	})
	if err != nil {
		d.located = nil
	}
	return err
}

// patchedFile keeps the writes that change it in memory. They must be in ascending order.
type patchedFile struct {
	vfs.File
	patches []patch
}

func (f *patchedFile) WriteAt(p []byte, position int64) (int, error) {
	stored := make([]byte, len(p))
	n, _ := f.File.ReadAt(stored, position) // bytes that could not be read differ, and so become a patch
	if !bytes.Equal(stored[:n], p) {
		copy(stored, p) // the caller reuses p
		f.patches = append(f.patches, patch{position: position, data: stored})
	}
	return len(p), nil
}

func (f *patchedFile) Size() (int64, error) {
	size, err := f.File.Size()
	if n := len(f.patches); n > 0 {
		size = max(size, f.patches[n-1].position+int64(len(f.patches[n-1].data)))
	}
	return size, err
}

func (f *patchedFile) ReadAt(p []byte, at int64) (int, error) {
	size, err := f.Size()
	err = errors.Join(err, readPadded(f.File, p, at))
	if err != nil {
		return 0, err
	}
	for _, w := range f.patches {
		from := max(w.position, at)
		to := min(w.position+int64(len(w.data)), at+int64(len(p)))
		if from < to {
			copy(p[from-at:to-at], w.data[from-w.position:])
		}
	}
	if at+int64(len(p)) > size {
		return int(max(size-at, 0)), io.EOF
	}
	return len(p), nil
}
