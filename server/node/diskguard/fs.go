package diskguard

import (
	"errors"
	"io"
	"io/fs"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// This file routes the methods of vfs.FS, vfs.File and vfs.Volume through run, which executes an operation on
// another goroutine and abandons it if its directory is failed (diskguard.go). An access permits operations until that
// failure. An open file keeps the access under which it was opened, so it stays unusable after Resume.

func onPath[T any](g *FS, path string, op func(string) (T, error), release func(T)) (T, error) {
	d := g.Dir(path)
	if d == nil {
		return op(path)
	}
	return run(d.access(path), func() (T, error) { return op(path) }, release)
}

func (g *FS) do(path string, op func(string) error) error {
	d := g.Dir(path)
	if d == nil {
		return op(path)
	}
	return d.access(path).do(func() error { return op(path) })
}

func closeUnused[T io.Closer](c T) { _ = c.Close() }

func (g *FS) open(name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	d := g.Dir(name)
	if d == nil {
		return open(name)
	}
	a := d.access(name)
	f, err := run(a, func() (vfs.File, error) { return open(name) }, closeUnused)
	if err != nil {
		return nil, err
	}
	return &file{a, f}, nil
}

// Create implements vfs.FS.
func (g *FS) Create(name string) (vfs.File, error) { return g.open(name, g.inner.Create) }

// CreateNew implements vfs.FS.
func (g *FS) CreateNew(name string, perm fs.FileMode) (vfs.File, error) {
	return g.open(name, func(name string) (vfs.File, error) { return g.inner.CreateNew(name, perm) })
}

// Open implements vfs.FS.
func (g *FS) Open(name string) (vfs.File, error) { return g.open(name, g.inner.Open) }

// OpenRW implements vfs.FS.
func (g *FS) OpenRW(name string) (vfs.File, error) { return g.open(name, g.inner.OpenRW) }

// Remove implements vfs.FS.
func (g *FS) Remove(name string) error { return g.do(name, g.inner.Remove) }

// RemoveDir implements vfs.FS.
func (g *FS) RemoveDir(name string) error {
	return g.do(name, func(name string) error { return g.inner.RemoveDir(name) })
}

// Link implements vfs.FS.
func (g *FS) Link(oldname, name string) error {
	return g.do(name, func(name string) error { return g.inner.Link(oldname, name) })
}

// Mkdir implements vfs.FS.
func (g *FS) Mkdir(name string, perm fs.FileMode) error {
	return g.do(name, func(name string) error { return g.inner.Mkdir(name, perm) })
}

// MkdirAll implements vfs.FS.
func (g *FS) MkdirAll(name string) error { return g.do(name, g.inner.MkdirAll) }

// SyncDir implements vfs.FS.
func (g *FS) SyncDir(name string) error { return g.do(name, g.inner.SyncDir) }

// ReadDir implements vfs.FS.
func (g *FS) ReadDir(name string) ([]string, error) { return onPath(g, name, g.inner.ReadDir, nil) }

// Stat implements vfs.FS.
func (g *FS) Stat(name string) (vfs.Info, error) { return onPath(g, name, g.inner.Stat, nil) }

// Lookup implements vfs.FS.
func (g *FS) Lookup(name string) (vfs.Entry, error) { return onPath(g, name, g.inner.Lookup, nil) }

// Lock implements vfs.FS.
func (g *FS) Lock(name string) (io.Closer, error) { return onPath(g, name, g.inner.Lock, closeUnused) }

// Rename implements vfs.FS.
func (g *FS) Rename(name, to string) error {
	return g.do(name, func(name string) error { return g.inner.Rename(name, to) })
}

// SetModTime implements vfs.FS.
func (g *FS) SetModTime(name string, t time.Time) error {
	return g.do(name, func(name string) error { return g.inner.SetModTime(name, t) })
}

// DiskUsage calls measure, tracked and guarded. Both sizes are -1 in a failed directory.
func (g *FS) DiskUsage(path string, measure func(string) (total, usable int64)) (total, usable int64) {
	type usage struct{ total, usable int64 }
	u, err := onPath(g, path, func(path string) (u usage, _ error) {
		defer vfs.TrackerOf(g.inner).Track("statfs", path).Done()
		u.total, u.usable = measure(path)
		return u, nil
	}, nil)
	if err != nil {
		return -1, -1
	}
	return u.total, u.usable
}

var _ vfs.VolumeOpener = (*FS)(nil)

// Volume supports vfs.OpenVolume.
func (g *FS) Volume(dir string) (vfs.Volume, error) {
	d := g.Dir(dir)
	if d == nil {
		return vfs.OpenVolume(g.inner, dir)
	}
	a := d.access(dir)
	v, err := run(a, func() (vfs.Volume, error) { return vfs.OpenVolume(g.inner, dir) }, closeUnused)
	if err != nil {
		return nil, err
	}
	return &volume{a, v}, nil
}

type volume struct {
	*access
	inner vfs.Volume
}

func (v *volume) Sync() error  { return v.do(v.inner.Sync) }
func (v *volume) Close() error { return v.close(v.inner.Close) }

type file struct {
	*access
	inner vfs.File
}

// buffers holds the private buffers. That of an abandoned operation is never reused.
var buffers memory.Buffers

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	buf := buffers.Get(len(p))
	private := (*buf)[:len(p)]
	n, err := run(f.access, func() (int, error) { return f.inner.ReadAt(private, off) }, nil)
	if !errors.Is(err, ErrDiskStalled) {
		copy(p, private[:n])
		buffers.Put(buf)
	}
	return n, err
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	buf := buffers.Get(len(p))
	private := append((*buf)[:0], p...)
	n, err := run(f.access, func() (int, error) { return f.inner.WriteAt(private, off) }, nil)
	if !errors.Is(err, ErrDiskStalled) {
		buffers.Put(buf)
	}
	return n, err
}

func (f *file) Name() string         { return f.path }
func (f *file) Sync() error          { return f.do(f.inner.Sync) }
func (f *file) Close() error         { return f.close(f.inner.Close) }
func (f *file) Size() (int64, error) { return run(f.access, f.inner.Size, nil) }

func (f *file) Truncate(size int64) error {
	return f.do(func() error { return f.inner.Truncate(size) })
}

func (f *file) Allocate(size int64) error {
	return f.do(func() error { return f.inner.Allocate(size) })
}

var (
	_ vfs.Identifier = (*file)(nil)
	_ vfs.Dated      = (*file)(nil)
	_ vfs.Evicter    = (*file)(nil)
	_ vfs.Duplicator = (*file)(nil)
)

func (f *file) Identify() (vfs.FileID, error) {
	return run(f.access, func() (vfs.FileID, error) { return vfs.Identify(f.inner) }, nil)
}

func (f *file) Modified() int64 {
	at, _ := run(f.access, func() (int64, error) { return vfs.Modified(f.inner), nil }, nil) // 0 means unknown
	return at
}

func (f *file) Evict() {
	_ = f.do(func() error { vfs.Evict(f.inner); return nil }) // the next read reports the error
}

// Duplicate does not touch the disk. The descriptor that it returns is not guarded.
func (f *file) Duplicate() (int, error) {
	if !f.begin() {
		return -1, f.diskStallError()
	}
	defer f.end()
	return vfs.Duplicate(f.inner)
}
