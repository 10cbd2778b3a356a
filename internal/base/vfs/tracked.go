package vfs

import (
	"io"
	"io/fs"
	"time"
)

// trackedFS reports every operation to its Tracker.
type trackedFS struct {
	inner FS
	*Tracker
}

func (t trackedFS) trackFile(f File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return trackedFile{f, t.Tracker}, nil
}

func (t trackedFS) Create(name string) (File, error) {
	defer t.Track("create", name).Done()
	return t.trackFile(t.inner.Create(name))
}

func (t trackedFS) CreateNew(name string, perm fs.FileMode) (File, error) {
	defer t.Track("create", name).Done()
	return t.trackFile(t.inner.CreateNew(name, perm))
}

func (t trackedFS) Open(name string) (File, error) {
	defer t.Track("open", name).Done()
	return t.trackFile(t.inner.Open(name))
}

func (t trackedFS) OpenRW(name string) (File, error) {
	defer t.Track("open", name).Done()
	f, err := t.inner.OpenRW(name)
	if err != nil {
		return nil, err
	}
	return &reopenedFile{trackedFile: trackedFile{f, t.Tracker}}, nil
}

func (t trackedFS) Remove(name string) error {
	defer t.Track("remove", name).Done()
	return t.inner.Remove(name)
}

func (t trackedFS) Rename(name, to string) error {
	defer t.Track("rename", name).Done()
	return t.inner.Rename(name, to)
}

func (t trackedFS) RemoveDir(name string) error {
	defer t.Track("remove", name).Done()
	return t.inner.RemoveDir(name)
}

func (t trackedFS) Link(oldname, name string) error {
	defer t.Track("link", name).Done()
	return t.inner.Link(oldname, name)
}

func (t trackedFS) Mkdir(name string, perm fs.FileMode) error {
	defer t.Track("mkdir", name).Done()
	return t.inner.Mkdir(name, perm)
}

func (t trackedFS) MkdirAll(name string) error {
	defer t.Track("mkdir", name).Done()
	return t.inner.MkdirAll(name)
}

func (t trackedFS) ReadDir(name string) ([]string, error) {
	defer t.Track("readdir", name).Done()
	return t.inner.ReadDir(name)
}

func (t trackedFS) Stat(name string) (Info, error) {
	defer t.Track("stat", name).Done()
	return t.inner.Stat(name)
}

func (t trackedFS) Lookup(name string) (Entry, error) {
	defer t.Track("stat", name).Done()
	return t.inner.Lookup(name)
}

func (t trackedFS) SetModTime(name string, at time.Time) error {
	defer t.Track("chtimes", name).Done()
	return t.inner.SetModTime(name, at)
}

func (t trackedFS) SyncDir(name string) error {
	defer t.Track("sync", name).Done()
	return t.inner.SyncDir(name)
}

func (t trackedFS) Lock(name string) (io.Closer, error) {
	defer t.Track("lock", name).Done()
	return t.inner.Lock(name)
}

func (t trackedFS) SyncExternal(name string, sync func() error) error {
	defer t.Track("sync", name).Done()
	return SyncExternal(t.inner, name, sync)
}

func (t trackedFS) Volume(dir string) (Volume, error) {
	defer t.Track("open", dir).Done()
	v, err := OpenVolume(t.inner, dir)
	if err != nil {
		return nil, err
	}
	return trackedVolume{v, t.Tracker, dir}, nil
}

type trackedVolume struct {
	Volume
	*Tracker
	dir string
}

func (v trackedVolume) Sync() error {
	defer v.Track("sync", v.dir).Done()
	return v.Volume.Sync()
}

type trackedFile struct {
	inner File
	*Tracker
}

func (f trackedFile) Name() string { return f.inner.Name() }

func (f trackedFile) Duplicate() (int, error) { return Duplicate(f.inner) }

func (f trackedFile) Modified() int64 {
	defer f.Track("stat", f.Name()).Done()
	return Modified(f.inner)
}

func (f trackedFile) Identify() (FileID, error) {
	defer f.Track("stat", f.Name()).Done()
	return Identify(f.inner)
}

func (f trackedFile) Evict() {
	defer f.Track("evict", f.Name()).Done()
	Evict(f.inner)
}

func (f trackedFile) ReadAt(p []byte, off int64) (int, error) {
	defer f.Track("read", f.Name()).Done()
	n, err := f.inner.ReadAt(p, off)
	if isFailedRead(err) {
		f.failedRead.Store(&FailedRead{Position: off + int64(n), Err: err})
	}
	return n, err
}

func (f trackedFile) WriteAt(p []byte, off int64) (int, error) {
	defer f.Track("write", f.Name()).Done()
	return f.inner.WriteAt(p, off)
}

func (f trackedFile) Sync() error {
	defer f.Track("sync", f.Name()).Done()
	return f.inner.Sync()
}

func (f trackedFile) Truncate(size int64) error {
	defer f.Track("truncate", f.Name()).Done()
	return f.inner.Truncate(size)
}

func (f trackedFile) Allocate(size int64) error {
	defer f.Track("allocate", f.Name()).Done()
	return f.inner.Allocate(size)
}

func (f trackedFile) Size() (int64, error) {
	defer f.Track("stat", f.Name()).Done()
	return f.inner.Size()
}

func (f trackedFile) Close() error {
	defer f.Track("close", f.Name()).Done()
	return f.inner.Close()
}
