package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"syscall"
)

// Bounded lets its callers have any number of files open while no more than most are: one that was not used lately is closed, unseen,
// and opened again by its name when it is used. One that was written to is synced before; should that fail, whoever writes to it or
// syncs it next is told. The one difference: what is open may be closed when its name goes, so that a file that was removed, or
// replaced, cannot be read for certain any more, and what has its name now may be read in its place.
func Bounded(fsys FS, most int) FS {
	b := &bounded{FS: fsys, limit: max(most, 1)}
	b.freed.L = &b.mu
	return b
}

// bounded keeps count. mu may be taken by who holds the lock of a file, not the other way round.
type bounded struct {
	FS
	limit int

	mu    sync.Mutex
	freed sync.Cond
	used  int            // places taken, by files and directories that are open or about to be
	idle  []*boundedFile // open files that may be closed
	hand  int            // where in idle the next search begins
}

// boundedFile is a caller's file. mu is held for reading by who uses inner, for writing by who opens or closes it.
type boundedFile struct {
	b      *bounded
	name   string
	reopen func(string) (File, error) // opens it again
	at     int                        // its place in b.idle, -1: not there; guarded by b.mu
	recent atomic.Bool                // used since the search came by
	wrote  atomic.Uint64              // writes that have ended
	synced atomic.Uint64              // those that a sync has made durable

	mu      sync.RWMutex
	inner   File // nil: not open now
	closed  bool
	syncErr error // a sync that failed unseen
}

// with does what needs one more open file, when there is a place for it; the place is kept if it succeeds. The process may run out of
// files before b does: then it makes do with fewer.
func (b *bounded) withSlot(open func() error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for most := b.limit; ; most = b.used {
		for b.used >= most {
			if !b.closeOneLocked() {
				b.freed.Wait()
			}
		}
		b.used++
		b.mu.Unlock()
		err := open()
		b.mu.Lock()
		if err == nil {
			return nil
		}
		b.used--
		b.freed.Signal()
		if !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) {
			return err
		}
		if b.used == 0 { // others may have had the files, and have closed them since: with mu held nobody can
			if err = open(); err == nil {
				b.used++
			}
			return err
		}
	}
}

// closeOneLocked closes a file that may be closed; false if there is none. It lets go of mu meanwhile.
func (b *bounded) closeOneLocked() bool {
	f := b.coldestLocked()
	if f == nil {
		return false
	}
	b.removeLocked(f)
	b.mu.Unlock()
	f.mu.Lock()
	f.evict()
	f.mu.Unlock()
	b.mu.Lock()
	b.used--
	b.freed.Signal()
	return true
}

// coldestLocked finds a file that was not used lately and needs no sync; else one that needs none; else one that nobody uses just
// now; else any.
func (b *bounded) coldestLocked() *boundedFile {
	for pass := range 4 {
		for range b.idle {
			b.hand = (b.hand + 1) % len(b.idle)
			f := b.idle[b.hand]
			if pass == 0 && f.recent.Swap(false) || pass < 2 && f.wrote.Load() != f.synced.Load() {
				continue
			}
			if pass < 3 && !f.mu.TryLock() {
				continue
			}
			if pass < 3 {
				f.mu.Unlock()
			}
			return f
		}
	}
	return nil
}

func (b *bounded) removeLocked(f *boundedFile) {
	last := len(b.idle) - 1
	moved := b.idle[last]
	b.idle[f.at], moved.at = moved, f.at
	b.idle[last] = nil
	b.idle, f.at = b.idle[:last], -1
}

func (b *bounded) file(name string, open, again func(string) (File, error)) (File, error) {
	f := &boundedFile{b: b, name: name, reopen: again, at: -1}
	if err := f.open(open); err != nil {
		return nil, err
	}
	f.markEvictable()
	return f, nil
}

func (b *bounded) Create(name string) (File, error) { return b.file(name, b.FS.Create, b.FS.OpenRW) }
func (b *bounded) Open(name string) (File, error)   { return b.file(name, b.FS.Open, b.FS.Open) }
func (b *bounded) OpenRW(name string) (File, error) { return b.file(name, b.FS.OpenRW, b.FS.OpenRW) }

// OpenLater is OpenRW of a file that is there and may not be needed soon: it is opened when it is used, and errors come then.
func OpenLater(fsys FS, name string) File {
	b, ok := fsys.(*bounded)
	if !ok {
		b = Bounded(fsys, 1<<30).(*bounded)
	}
	return &boundedFile{b: b, name: name, reopen: b.FS.OpenRW, at: -1}
}

func (b *bounded) ReadDir(name string) (names []string, err error) {
	err = b.dir(func() error { names, err = b.FS.ReadDir(name); return err })
	return names, err
}

func (b *bounded) SyncDir(name string) error {
	return b.dir(func() error { return b.FS.SyncDir(name) })
}

// dir does what opens a directory and closes it again.
func (b *bounded) dir(do func() error) error {
	err := b.withSlot(do)
	if err == nil {
		b.mu.Lock()
		b.used--
		b.mu.Unlock()
		b.freed.Signal()
	}
	return err
}

// open fills inner; mu is held, or nobody else knows the file.
func (f *boundedFile) open(how func(string) (File, error)) error {
	return f.b.withSlot(func() (err error) {
		f.inner, err = how(f.name)
		return err
	})
}

// rest says that an open file may be closed from now on.
func (f *boundedFile) markEvictable() {
	f.recent.Store(true)
	f.b.mu.Lock()
	f.at = len(f.b.idle)
	f.b.idle = append(f.b.idle, f)
	f.b.mu.Unlock()
	f.b.freed.Signal()
}

// shut closes inner behind the caller's back; mu is held.
func (f *boundedFile) evict() {
	if f.inner == nil {
		return // the caller was faster
	}
	if f.wrote.Load() != f.synced.Load() {
		if err := f.inner.Sync(); err != nil {
			f.syncErr = fmt.Errorf("the last sync failed: %w", err)
		}
		f.synced.Store(f.wrote.Load())
	}
	_ = f.inner.Close() // nothing was left to write
	f.inner = nil
}

// use calls do with the open file. One that has to be opened stays so until do has returned: callers who push out each other's files
// get on all the same.
func (f *boundedFile) use(do func(File) error) error {
	f.mu.RLock()
	if f.inner != nil {
		defer f.mu.RUnlock()
		if !f.recent.Load() {
			f.recent.Store(true)
		}
		return do(f.inner)
	}
	f.mu.RUnlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return &fs.PathError{Op: "use", Path: f.name, Err: fs.ErrClosed}
	}
	if f.inner == nil {
		if err := f.open(f.reopen); err != nil {
			return err
		}
		defer f.markEvictable()
	}
	return do(f.inner)
}

// change is use for what must not go on after a sync that failed.
func (f *boundedFile) change(do func(File) error) error {
	return f.use(func(inner File) error {
		if f.syncErr != nil {
			return f.syncErr
		}
		return do(inner)
	})
}

func (f *boundedFile) Name() string { return f.name }

func (f *boundedFile) ReadAt(p []byte, off int64) (n int, err error) {
	err = f.use(func(inner File) error { n, err = inner.ReadAt(p, off); return err })
	return n, err
}

func (f *boundedFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.change(func(inner File) error {
		defer f.wrote.Add(1) // after the write: a sync that began before does not cover it
		n, err = inner.WriteAt(p, off)
		return err
	})
	return n, err
}

func (f *boundedFile) Truncate(size int64) error {
	return f.change(func(inner File) error {
		defer f.wrote.Add(1)
		return inner.Truncate(size)
	})
}

func (f *boundedFile) Allocate(size int64) error {
	return f.change(func(inner File) error {
		defer f.wrote.Add(1)
		return inner.Allocate(size)
	})
}

func (f *boundedFile) Sync() error {
	return f.change(func(inner File) error {
		covered := f.wrote.Load()
		err := inner.Sync()
		if err == nil {
			f.synced.Store(covered)
		}
		return err
	})
}

func (f *boundedFile) Size() (n int64, err error) {
	err = f.use(func(inner File) error { n, err = inner.Size(); return err })
	return n, err
}

func (f *boundedFile) Modified() (at int64) {
	_ = f.use(func(inner File) error { at = Modified(inner); return nil })
	return at
}

// Duplicate makes one more than the bound counts, for as long as an answer takes to be sent.
func (f *boundedFile) Duplicate() (fd int, err error) {
	err = f.use(func(inner File) error { fd, err = Duplicate(inner); return err })
	return fd, err
}

func (f *boundedFile) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return &fs.PathError{Op: "close", Path: f.name, Err: fs.ErrClosed}
	}
	f.closed = true
	if f.inner == nil {
		return f.syncErr
	}
	err := f.inner.Close()
	f.inner = nil
	f.b.mu.Lock()
	if f.at >= 0 { // else somebody is about to close it, and has its place
		f.b.removeLocked(f)
		f.b.used--
	}
	f.b.mu.Unlock()
	f.b.freed.Signal()
	return err
}
