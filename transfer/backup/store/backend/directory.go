package backend

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

const (
	maxFileCalls = 128 // bounds the threads that a hung mount can block
	chunkBytes   = 256 << 10
)

var chunks = sync.Pool{New: func() any { return new([chunkBytes]byte) }}

// directory stores each object as a file. It bypasses stall detection, which would take the broker
// out of service when a network mount hangs.
type directory struct {
	fs      vfs.FS
	root    string
	slots   chan struct{}
	created atomic.Bool  // root has existed since Open
	swept   atomic.Int64 // Unix time of the last removeAbandoned
}

func newDirectory(fsys vfs.FS, root string) *directory {
	return &directory{fs: vfs.Untracked(fsys), root: root, slots: make(chan struct{}, maxFileCalls)}
}

func (d *directory) path(key string) string { return filepath.Join(d.root, filepath.FromSlash(key)) }

// call runs f on another goroutine, because system calls cannot be interrupted. If call returns an
// error, f may still be running.
func (d *directory) call(a *attempt, f func() error) error {
	select {
	case d.slots <- struct{}{}:
	case <-a.ctx.Done():
		return a.ctx.Err()
	}
	done := make(chan error, 1)
	go func() {
		done <- d.inRoot(f)
		<-d.slots
	}()
	select {
	case err := <-done:
		a.progress()
		return err
	case <-a.ctx.Done():
		return a.ctx.Err()
	}
}

// inRoot runs f, creating the root on first use. A root that disappears later is an outage, and
// must not look like an empty store.
func (d *directory) inRoot(f func() error) error {
	missing := func(err error) error {
		return &store.Error{Class: store.ErrNoBucket, Err: err, Remedy: "create or mount the directory, or correct object.storage.url"}
	}
	if !d.created.Load() {
		if err := d.createRoot(d.root); err != nil {
			return missing(err)
		}
		d.created.Store(true)
	}
	err := f()
	if err != nil {
		if _, rootErr := d.fs.Stat(d.root); errors.Is(rootErr, fs.ErrNotExist) {
			return missing(rootErr)
		}
	}
	return err
}

func (d *directory) get(a *attempt, key string) ([]byte, error) {
	var data []byte
	err := d.call(a, func() (err error) {
		data, err = vfs.ReadFile(d.fs, d.path(key))
		return err
	})
	if err != nil {
		return nil, err
	}
	return data, nil
}

func (d *directory) readAt(a *attempt, key string, p []byte, offset int64) error {
	// The read may outlive this call, and must not write to p after it has returned.
	target := &loan{rest: p}
	defer target.end()
	return d.call(a, func() error {
		f, err := d.fs.Open(d.path(key))
		if err != nil {
			return err
		}
		defer f.Close()
		n, err := copyChunks(a, target, io.NewSectionReader(f, offset, int64(len(p))))
		if err == nil && n < int64(len(p)) {
			return missingRange(p, offset)
		}
		return err
	})
}

func copyChunks(a *attempt, to io.Writer, from io.Reader) (int64, error) {
	chunk := chunks.Get().(*[chunkBytes]byte)
	defer chunks.Put(chunk)
	return io.CopyBuffer(struct{ io.Writer }{to}, a.watch(from), chunk[:]) // File.ReadFrom would use a smaller buffer
}

func (d *directory) list(a *attempt, prefix string, yield func(store.Object) bool) error {
	for pending := []string{""}; len(pending) > 0; pending = pending[1:] {
		dir := pending[0]
		var objects []store.Object
		var subdirs []string
		err := d.call(a, func() (err error) {
			objects, subdirs, err = d.readDir(a, dir, prefix)
			return err
		})
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // delete removes empty directories
			return err
		}
		for _, o := range objects {
			if !yield(o) {
				return nil
			}
		}
		pending = append(pending, subdirs...)
	}
	return nil
}

// readDir returns the objects in dir that match prefix, and the directories that may hold more.
func (d *directory) readDir(a *attempt, dir, prefix string) (objects []store.Object, subdirs []string, err error) {
	names, err := d.fs.ReadDir(d.path(dir))
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		key := path.Join(dir, name)
		matches := strings.HasPrefix(key, prefix)
		// Besides what is unrelated to prefix, this skips incomingDir and the file system's own entries.
		if !matches && !strings.HasPrefix(prefix, key+"/") || strings.HasPrefix(name, ".") || key == "lost+found" {
			continue
		}
		info, err := d.fs.Stat(d.path(key))
		a.progress()
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return nil, nil, err
		case info.IsDir:
			subdirs = append(subdirs, key)
		case matches:
			objects = append(objects, store.Object{Key: key, Size: info.Size, Modified: info.ModTime})
		}
	}
	return objects, subdirs, nil
}

func (d *directory) classify(err error) *store.Error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return &store.Error{Class: store.ErrNotFound}
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		return &store.Error{Class: store.ErrDenied, Err: err, Remedy: "give the broker's user read and write access to the directory"}
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return &store.Error{Class: store.ErrRejected, Err: err, Remedy: remedyFull}
	}
	return &store.Error{Class: store.ErrUnavailable, Err: err, Remedy: remedyMount}
}

const (
	remedyFull  = "add capacity to the store, or lower backup.retention.ms"
	remedyMount = "check the file system that holds the directory"
)

// close gives abandoned calls time to finish, so that a stopped node leaves the directory alone.
func (d *directory) close() {
	for deadline := time.Now().Add(5 * time.Second); len(d.slots) > 0 && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
	}
}
