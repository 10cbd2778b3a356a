// Package vfs abstracts the file system. Data that must survive a crash goes through an FS, so that
// tests can drop unsynced writes, tear pages, and make any operation fail or hang.
//
// Durability follows a strict reading of POSIX. File data is durable after Sync. A create, remove
// or rename is durable only after SyncDir of its directory, even if the file itself was synced.
//
// OS is the real file system, Mem an in-memory one with CrashClone, and WithFaults wraps either.
// Every FS is safe for concurrent use, and no goroutine outlives a call.
//
// Production code also uses a Tracker, which lists the operations that hang (diskstall.go), Bounded, which limits
// open descriptors, and Deferred, which batches syncs. A Volume is a mounted file system that can be synced
// as a whole (syncfs). The interfaces in capabilities.go are optional: a wrapper that does not forward one
// hides it.
//
// Mem simulates a power loss in a copy of itself (crash.go). WithHeldWrites and WithNameJournal simulate one
// for a real process that is killed. In Mem and WithHeldWrites, data is unwritten if a failed sync has left
// it readable although no later sync will store it (writeback.go).
package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
)

// Sentinels, for errors.Is. ErrNotExist and ErrExist are those of io/fs.
var (
	ErrNotExist = fs.ErrNotExist
	ErrExist    = fs.ErrExist
	// ErrLocked says that another process, or another holder in this one, has the lock.
	ErrLocked = platform.ErrLocked
)

// FS is a file system. Methods may be called by many goroutines at once; the order of calls that
// race is undefined. Errors wrap the cause and name operation and path, as *fs.PathError does.
type FS interface {
	// Create opens a file for reading and writing, creating or truncating it.
	Create(name string) (File, error)
	// CreateNew creates a file that must not exist, with the given permissions, and opens it for
	// writing. Its Sync also covers the modification time.
	CreateNew(name string, perm fs.FileMode) (File, error)
	// Open opens a file for reading only.
	Open(name string) (File, error)
	// OpenRW opens an existing file for reading and writing.
	OpenRW(name string) (File, error)
	// Remove deletes a file or an empty directory. Open files stay readable.
	Remove(name string) error
	// RemoveDir deletes an empty directory. Unlike Remove, it spares a symbolic link to one.
	RemoveDir(name string) error
	// Link gives a file a further name. It fails atomically with ErrExist if newname exists.
	Link(oldname, newname string) error
	// Mkdir makes one directory with the given permissions. It fails with ErrExist if name exists.
	Mkdir(name string, perm fs.FileMode) error
	// Rename moves a file or directory; a file at newname is replaced, atomically.
	Rename(oldname, newname string) error
	// MkdirAll makes a directory and its parents; it is no error if it exists. EnsureDir also makes it
	// durable.
	MkdirAll(name string) error
	// ReadDir lists the names in a directory, sorted.
	ReadDir(name string) ([]string, error)
	// Stat describes a file or directory.
	Stat(name string) (Info, error)
	// Lookup is Stat for a file that is being written and synced. It does not read the file's times, because Linux
	// 6.13 and later then give the next write a new timestamp, which the next sync may have to store too.
	Lookup(name string) (Entry, error)
	// SetModTime sets a file's modification time. The change is not synced.
	SetModTime(name string, t time.Time) error
	// SyncDir makes the names in a directory durable.
	SyncDir(name string) error
	// Lock creates the file if need be and takes an exclusive lock on it, which ends with Close or the
	// process. It never waits: ErrLocked if somebody has it.
	Lock(name string) (io.Closer, error)
}

// File is an open file. ReadAt may run concurrently with anything but Close. The caller orders
// WriteAt, Truncate and Sync, except that Sync may overlap WriteAt: on success it covers the writes
// that returned before it began. After a failed Sync, all unsynced data is undefined and a
// successful retry proves nothing, nor does reading it back: truncate it, or see Rewrite.
type File interface {
	io.ReaderAt
	io.WriterAt
	// Sync makes data and size durable (fdatasync).
	Sync() error
	// Truncate sets the size; added bytes are zero.
	Truncate(size int64) error
	// Allocate extends the file and preallocates its blocks if the file system supports that, so
	// that writes within size cannot run out of space.
	Allocate(size int64) error
	// Size is the present size in bytes.
	Size() (int64, error)
	// Close does not sync.
	Close() error
	// Name is the path given at open.
	Name() string
}

// Info is the result of Stat.
type Info struct {
	Size    int64
	ModTime time.Time
	IsDir   bool
	// HardLinked reports that the file has another name, under which a write would be visible too.
	HardLinked bool
	ID         FileID
}

// Entry is the result of Lookup.
type Entry struct {
	Size int64
	ID   FileID
}

// EntryOf reduces a result of Stat to that of Lookup.
func EntryOf(info Info, err error) (Entry, error) { return Entry{Size: info.Size, ID: info.ID}, err }

// EnsureDir makes a directory with all its parents, durably: every level that was missing is synced
// in its parent.
func EnsureDir(fsys FS, dir string) error {
	dir = filepath.Clean(dir)
	info, err := fsys.Stat(dir)
	switch {
	case err == nil && info.IsDir:
		return nil
	case err == nil:
		return &fs.PathError{Op: "mkdir", Path: dir, Err: fmt.Errorf("a file with that name exists: %w", ErrExist)}
	case !errors.Is(err, ErrNotExist):
		return err
	}
	parent := filepath.Dir(dir)
	if parent != dir {
		if err := EnsureDir(fsys, parent); err != nil {
			return err
		}
	}
	if err := fsys.MkdirAll(dir); err != nil {
		return err
	}
	return fsys.SyncDir(parent)
}

// ReadFile reads a whole file, with ReadAt.
func ReadFile(fsys FS, name string) (data []byte, err error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	data = make([]byte, size)
	n, err := ReadAt(f, data, 0)
	if err == io.EOF && int64(n) == size {
		err = nil
	}
	return data[:n], err
}

// WriteFileAtomic durably replaces a file. A crash during the call leaves either the old or the new
// content, and possibly name+".tmp".
func WriteFileAtomic(fsys FS, name string, data []byte) error {
	if err := ReplaceFile(fsys, name, data); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(name))
}

// WriteSecret is WriteFileAtomic for a file that only its owner may read, at any time.
func WriteSecret(fsys FS, name string, data []byte) error {
	tmp := name + ".tmp"
	if err := fsys.Remove(tmp); err != nil && !errors.Is(err, ErrNotExist) {
		return err
	}
	f, err := fsys.CreateNew(tmp, 0o600)
	if err != nil {
		return err
	}
	if err = errors.Join(writeSynced(f, data, 0), f.Close()); err == nil {
		err = fsys.Rename(tmp, name)
	}
	if err != nil {
		_ = fsys.Remove(tmp) // the next call tries again
		return err
	}
	return fsys.SyncDir(filepath.Dir(name))
}

// ReplaceFile is WriteFileAtomic without the final SyncDir. Until that is called, a crash may
// restore the old content.
func ReplaceFile(fsys FS, name string, data []byte) error {
	tmp := name + ".tmp"
	f, err := fsys.Create(tmp)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return fsys.Rename(tmp, name)
}

// RemoveAll deletes a tree, children first; it is no error if there is none. It syncs nothing.
func RemoveAll(fsys FS, name string) error {
	info, err := fsys.Stat(name)
	if errors.Is(err, ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if info.IsDir {
		names, err := fsys.ReadDir(name)
		if err != nil {
			return err
		}
		for _, n := range names {
			if err := RemoveAll(fsys, filepath.Join(name, n)); err != nil {
				return err
			}
		}
	}
	if err := fsys.Remove(name); err != nil && !errors.Is(err, ErrNotExist) {
		return err
	}
	return nil
}

// Writer appends to a file from an offset on, for code that wants an io.Writer. Not for concurrent use.
type Writer struct {
	f   File
	off int64
}

// NewWriter writes to f from byte off.
func NewWriter(f File, off int64) *Writer { return &Writer{f: f, off: off} }

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	n, err := w.f.WriteAt(p, w.off)
	w.off += int64(n)
	return n, err
}

// Offset is where the next Write goes.
func (w *Writer) Offset() int64 { return w.off }

// WriteTail replaces the content of a file from a position on, and syncs it. At position 0 the file
// need not exist.
func WriteTail(fsys FS, name string, position int64, data []byte) error {
	open := fsys.OpenRW
	if position == 0 {
		open = fsys.Create
	}
	f, err := open(name)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(data, position); err == nil && position > 0 {
		err = f.Truncate(position + int64(len(data)))
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
