package backend

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

const (
	// incomingDir holds files until they are complete. It is not a valid key.
	incomingDir = ".incoming"
	// abandonedAfter is the age at which a file in incomingDir is taken to be left by a crash.
	abandonedAfter = time.Hour

	// Snapshots contain password hashes, so other users get no access.
	dirMode, fileMode = 0o770, 0o660
)

func (d *directory) put(a *attempt, key string, data []byte, exclusive bool) error {
	// d.call runs the write on another goroutine, and abandons it when the attempt ends. It must not read data
	// after that.
	source := &loan{rest: data}
	defer source.end()
	err := d.call(a, func() error {
		if err := d.mkdirs(incomingDir); err != nil {
			return err
		}
		d.removeAbandoned()
		temp := d.path(path.Join(incomingDir, rand.Text()))
		defer d.fs.Remove(temp)
		if err := d.writeSynced(a, temp, source); err != nil {
			return err
		}
		return d.publish(a, temp, key, exclusive)
	})
	if errors.Is(err, fs.ErrNotExist) { // a concurrent delete removed an empty parent
		return &store.Error{Class: store.ErrUnavailable, Err: err, Remedy: remedyMount}
	}
	return err
}

func (d *directory) writeSynced(a *attempt, name string, source io.Reader) (err error) {
	f, err := d.fs.CreateNew(name, fileMode)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, f.Close(), a.ctx.Err()) }()
	if _, err := copyChunks(a, vfs.NewWriter(f, 0), source); err != nil {
		return err
	}
	return f.Sync()
}

// publish gives a complete file its final name, durably.
func (d *directory) publish(a *attempt, temp, key string, exclusive bool) error {
	if err := d.mkdirs(path.Dir(key)); err != nil {
		return err
	}
	move := d.fs.Rename
	if exclusive {
		move = d.linkExclusive
	}
	result := move(temp, d.path(key))
	if result != nil && !errors.Is(result, store.ErrExists) {
		return result
	}
	// Another writer may have created the object or a parent, and not have synced it yet.
	for dir := key; dir != "."; {
		dir = path.Dir(dir)
		a.progress()
		if err := d.syncDir(d.path(dir)); err != nil {
			return err
		}
	}
	return result
}

// linkExclusive uses a hard link, which fails atomically if the name exists, also on NFS.
func (d *directory) linkExclusive(temp, name string) error {
	err := d.fs.Link(temp, name)
	switch {
	case errors.Is(err, fs.ErrExist):
		return &store.Error{Class: store.ErrExists}
	case errors.Is(err, errors.ErrUnsupported), errors.Is(err, syscall.EPERM):
		return &store.Error{Class: store.ErrUnconditional, Err: err, Remedy: "use a file system that supports hard links, or an s3:// URL"}
	}
	return err
}

// delete is durable, so that a recovery point cannot reappear after its objects were deleted.
func (d *directory) delete(a *attempt, key string) error {
	return d.call(a, func() error {
		if err := d.fs.Remove(d.path(key)); err != nil {
			return err
		}
		dir := path.Dir(key)
		for dir != "." && d.fs.RemoveDir(d.path(dir)) == nil {
			dir = path.Dir(dir)
		}
		return d.syncDir(d.path(dir))
	})
}

// removeAbandoned occasionally deletes incomplete files. Failures are left for the next time, and
// deleting a file too early only fails its upload.
func (d *directory) removeAbandoned() {
	now := time.Now()
	if now.Sub(time.Unix(d.swept.Load(), 0)) < abandonedAfter {
		return
	}
	d.swept.Store(now.Unix())
	names, _ := d.fs.ReadDir(d.path(incomingDir))
	for _, name := range names {
		file := d.path(path.Join(incomingDir, name))
		if info, err := d.fs.Stat(file); err == nil && now.Sub(info.ModTime) > abandonedAfter {
			_ = d.fs.Remove(file)
		}
	}
}

// mkdirs creates dir and its parents below the root, but never the root.
func (d *directory) mkdirs(dir string) error {
	if dir == "." {
		return nil
	}
	if err := d.mkdirs(path.Dir(dir)); err != nil {
		return err
	}
	return d.mkdir(d.path(dir))
}

// createRoot is a durable MkdirAll.
func (d *directory) createRoot(dir string) error {
	parent := filepath.Dir(dir)
	if _, err := d.fs.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}
	if err := d.createRoot(parent); err != nil {
		return err
	}
	if err := d.mkdir(dir); err != nil {
		return err
	}
	return d.syncDir(parent)
}

func (d *directory) mkdir(dir string) error {
	if err := d.fs.Mkdir(dir, dirMode); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

func (d *directory) syncDir(dir string) error {
	if runtime.GOOS == "windows" { // cannot sync directories
		return nil
	}
	return d.fs.SyncDir(dir)
}
