package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
)

// OS is the machine's file system. Files are made with mode 0640, directories with 0750. Its
// Tracker reports the operations that hang.
func OS() FS { return trackedFS{osDisk, osTracker} }

// osDisk is what OS tracks. Only InjectIntoOS replaces it.
var osDisk FS = osFS{}

type osFS struct{}

var _ FS = osFS{}

func (osFS) Create(name string) (File, error) {
	return open(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
}

func (osFS) CreateNew(name string, perm fs.FileMode) (File, error) {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, perm)
	if err != nil {
		return nil, err
	}
	return fsyncFile{osFile{f}}, nil
}

// fsyncFile syncs all metadata along with the data.
type fsyncFile struct{ osFile }

func (f fsyncFile) Sync() error { return f.File.Sync() }

func (osFS) Open(name string) (File, error)   { return open(name, os.O_RDONLY) }
func (osFS) OpenRW(name string) (File, error) { return open(name, os.O_RDWR) }

func open(name string, flag int) (File, error) {
	f, err := os.OpenFile(name, flag, 0o640)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFS) Remove(name string) error             { return os.Remove(name) }
func (osFS) Rename(oldname, newname string) error { return os.Rename(oldname, newname) }
func (osFS) MkdirAll(name string) error           { return os.MkdirAll(name, 0o750) }

func (osFS) Link(oldname, newname string) error        { return os.Link(oldname, newname) }
func (osFS) Mkdir(name string, perm fs.FileMode) error { return os.Mkdir(name, perm) }

func (osFS) RemoveDir(name string) error {
	if err := syscall.Rmdir(name); err != nil {
		return pathErr("rmdir", name, err)
	}
	return nil
}

func (osFS) ReadDir(name string) ([]string, error) {
	entries, err := os.ReadDir(name)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

func (osFS) Stat(name string) (Info, error) {
	fi, err := os.Stat(name)
	if err != nil {
		return Info{}, err
	}
	return Info{Size: fi.Size(), ModTime: fi.ModTime(), IsDir: fi.IsDir(), HardLinked: platform.HardLinked(fi), ID: idOf(fi)}, nil
}

func (o osFS) Lookup(name string) (Entry, error) {
	device, inode, size, err := platform.Lookup(name)
	if errors.Is(err, errors.ErrUnsupported) {
		return EntryOf(o.Stat(name))
	}
	return Entry{Size: size, ID: FileID{Device: device, Inode: inode}}, err
}

func (osFS) SetModTime(name string, t time.Time) error { return os.Chtimes(name, time.Time{}, t) }

func idOf(fi fs.FileInfo) FileID {
	inode := platform.InodeOf(fi)
	return FileID{Device: inode.Device, Inode: inode.Number}
}

func (osFS) SyncDir(name string) error {
	d, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(platform.SyncDir(d), d.Close())
}

func (osFS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return nil, err
	}
	if err := platform.Lock(f, false); err != nil {
		return nil, errors.Join(&fs.PathError{Op: "lock", Path: name, Err: err}, f.Close())
	}
	return f, nil
}

type osFile struct{ *os.File }

func (f osFile) Sync() error { return platform.Datasync(f.File) }

func (f osFile) writeBack(at, bytes int64) error { return platform.WriteBack(f.File, at, bytes) }

func (f osFile) Allocate(size int64) error { return platform.Allocate(f.File, size) }

func (f osFile) Size() (int64, error) {
	fi, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return fi.Size(), nil
}

func (f osFile) Identify() (FileID, error) {
	fi, err := f.Stat()
	if err != nil {
		return FileID{}, err
	}
	return idOf(fi), nil
}

func (f osFile) Evict() { platform.Evict(int(f.Fd()), 0) } // a length of 0 means the whole file

// Duplicate returns a descriptor for f that stays valid until platform.CloseDuplicate, even if f is
// closed or removed. It fails if f has no descriptor or none is available.
func Duplicate(f File) (int, error) {
	if d, ok := f.(Duplicator); ok {
		return d.Duplicate()
	}
	return -1, errors.ErrUnsupported
}

// Modified returns an open file's modification time in Unix nanoseconds, or 0 if unknown.
func Modified(f File) int64 {
	if m, ok := f.(Dated); ok {
		return m.Modified()
	}
	return 0
}

func (f osFile) Modified() int64 {
	fi, err := f.Stat()
	if err != nil {
		return 0
	}
	return fi.ModTime().UnixNano()
}

func (f osFile) Duplicate() (int, error) { return platform.Duplicate(f.File) }

// SyncExternal runs a synced write by a library that opens the named file itself. Stall detection
// and injected faults treat it as one sync.
func SyncExternal(fsys FS, name string, sync func() error) error {
	if e, ok := fsys.(externalSyncer); ok {
		return e.SyncExternal(name, sync)
	}
	return sync()
}
