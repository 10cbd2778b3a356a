package journal

import (
	"errors"
	"io"
	"path/filepath"
	"strings"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// Overlay returns a file system whose Open shows segments as a replay would leave them, without
// changing anything. It reads each log directory's journal into memory on first use.
func Overlay(fsys vfs.FS) vfs.FS { return &overlay{FS: fsys, dirs: map[string]map[string][]patch{}} }

type overlay struct {
	vfs.FS
	mu   sync.Mutex
	dirs map[string]map[string][]patch // by log directory and segment path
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
		if o.dirs[dir], err = o.replay(dir); err != nil {
			return nil, err
		}
	}
	f, err := o.FS.Open(path)
	if err != nil {
		return nil, err
	}
	return &patchedFile{f, o.dirs[dir][path]}, nil
}

func (o *overlay) replay(dir string) (map[string][]patch, error) {
	c, err := load(dir, fileNames[:], o.FS.Open)
	if err != nil {
		return nil, err
	}
	defer closeFiles(c.files...)
	patches := map[string][]patch{}
	for _, r := range c.runs {
		path := filepath.Join(dir, r.path)
		f, err := o.FS.Open(path)
		if errors.Is(err, vfs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, err
		}
		patched := &patchedFile{File: f}
		_, err = apply(patched, r.entries, true)
		if err = errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
		patches[path] = patched.patches
	}
	return patches, nil
}

// patchedFile keeps its writes in memory. They must be in ascending order.
type patchedFile struct {
	vfs.File
	patches []patch
}

func (f *patchedFile) WriteAt(p []byte, position int64) (int, error) {
	f.patches = append(f.patches, patch{position, append([]byte(nil), p...)})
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
	if err = errors.Join(err, readPadded(f.File, p, at)); err != nil {
		return 0, err
	}
	for _, w := range f.patches {
		if from, to := max(w.position, at), min(w.position+int64(len(w.data)), at+int64(len(p))); from < to {
			copy(p[from-at:to-at], w.data[from-w.position:])
		}
	}
	if at+int64(len(p)) > size {
		return int(max(size-at, 0)), io.EOF
	}
	return len(p), nil
}
