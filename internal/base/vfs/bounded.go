package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Bounded multiplexes any number of Files onto a limited number of descriptors. It transparently
// closes files that were not used recently and reopens them by name on demand. A dirty file is
// synced first, because the kernel may forget a write error of a closed file. If that sync fails,
// later writes and syncs return the error. Writing to more files than the limit therefore costs a
// sync per write; WrittenWithin measures that demand.
//
// Unlike in POSIX, an open file may become unreadable once it is removed or replaced, or may read
// the new file of that name.
func Bounded(fsys FS, most int) FS {
	b := &bounded{FS: fsys, limit: max(most, 1), began: time.Now()}
	b.freed.L = &b.mu
	return b
}

// bounded implements Bounded. Lock order: boundedFile.mu before bounded.mu.
//
// A slot is the permission to hold one descriptor. At most limit slots are in use, and freed is signalled
// when one is released or can be evicted. Despite its name, idle also holds files that are being used. mu
// guards all fields after it.
type bounded struct {
	FS
	limit int
	began time.Time

	mu    sync.Mutex
	freed sync.Cond
	used  int            // slots of files and directories that are open or being opened
	idle  []*boundedFile // eviction candidates
	hand  int            // CLOCK hand into idle
	// written holds the files that were written, until they are closed or WrittenWithin finds them too old.
	written map[*boundedFile]struct{}
}

// boundedFile is a reopenable file. mu is read-locked to use inner, and write-locked to open or
// close it.
// The file is dirty while wrote differs from synced.
type boundedFile struct {
	b       *bounded
	name    string
	reopen  func(string) (File, error)
	at      int           // index in b.idle, or -1; guarded by b.mu
	recent  atomic.Bool   // CLOCK reference bit
	wrote   atomic.Uint64 // completed writes
	synced  atomic.Uint64 // writes covered by a sync
	wroteAt atomic.Int64  // time from b.began to the last write, at least 1; 0: not in b.written

	mu      sync.RWMutex
	inner   File // nil: not open now
	closed  bool
	syncErr error // from a failed sync during eviction
}

// withSlot acquires a descriptor slot and calls open, keeping the slot on success. If the process
// runs out of descriptors first, it evicts more files and retries.
func (b *bounded) withSlot(open func() error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	// A retry lowers the limit to the present use, which forces an eviction.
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
		if b.used == 0 { // others may have just closed theirs: try once more, excluding them by mu
			if err = open(); err == nil {
				b.used++
			}
			return err
		}
	}
}

// closeOneLocked evicts a file, or returns false if there is no candidate. It releases mu
// temporarily.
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

// coldestLocked picks a file to evict. In order, it prefers clean and not recently used, then
// clean, then not currently in use, then any.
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

func (b *bounded) CreateNew(name string, perm fs.FileMode) (File, error) {
	return b.file(name, func(name string) (File, error) { return b.FS.CreateNew(name, perm) }, b.FS.OpenRW)
}

// OpenLater is a lazy OpenRW: the file is opened, and any error returned, on first use.
func OpenLater(fsys FS, name string) File {
	if wrapper, ok := fsys.(LateOpener); ok {
		return wrapper.OpenLater(name)
	}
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

// dir holds a slot while do opens and closes a directory.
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

// open sets inner. The caller holds mu, or f is not yet shared.
func (f *boundedFile) open(how func(string) (File, error)) error {
	return f.b.withSlot(func() (err error) {
		f.inner, err = how(f.name)
		return err
	})
}

// markEvictable adds an open file to the eviction candidates.
func (f *boundedFile) markEvictable() {
	f.recent.Store(true)
	f.b.mu.Lock()
	f.at = len(f.b.idle)
	f.b.idle = append(f.b.idle, f)
	f.b.mu.Unlock()
	f.b.freed.Signal()
}

// evict syncs inner if it is dirty, and closes it. The caller holds mu.
func (f *boundedFile) evict() {
	if f.inner == nil {
		return // closed concurrently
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

// use calls do with the underlying file, reopening it if needed. It cannot be evicted before do
// returns, so callers that compete for slots still make progress.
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

// change is use for writes and syncs, which must fail after a sync error during eviction.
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
		f.noteWrite()
		n, err = inner.WriteAt(p, off)
		return err
	})
	return n, err
}

// noteWrite enters the file in b.written. The caller holds mu, so the file is not closed.
func (f *boundedFile) noteWrite() {
	b := f.b
	if listed := f.wroteAt.Swap(int64(max(time.Since(b.began), 1))) != 0; listed {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.written == nil {
		b.written = map[*boundedFile]struct{}{}
	}
	b.written[f] = struct{}{}
}

// WrittenWithin returns the names of the open Files that were written within a period, whether or
// not they have a descriptor now. Earlier writes are forgotten, so all calls must use the same
// period. fsys must come from Bounded.
func WrittenWithin(fsys FS, period time.Duration) (names []string) {
	b := fsys.(*bounded)
	oldest := int64(time.Since(b.began) - period)
	b.mu.Lock()
	defer b.mu.Unlock()
	for f := range b.written {
		if at := f.wroteAt.Load(); at < oldest && f.wroteAt.CompareAndSwap(at, 0) {
			delete(b.written, f)
		} else {
			names = append(names, f.name)
		}
	}
	return names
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

func (f *boundedFile) Identify() (id FileID, err error) {
	err = f.use(func(inner File) error { id, err = Identify(inner); return err })
	return id, err
}

func (f *boundedFile) Evict() {
	_ = f.use(func(inner File) error { Evict(inner); return nil }) // the next read reports the error
}

// Duplicate returns a descriptor outside the limit. It is held only while a response is sent.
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
	if f.wroteAt.Load() != 0 {
		f.b.mu.Lock()
		delete(f.b.written, f)
		f.b.mu.Unlock()
	}
	if f.inner == nil {
		return f.syncErr
	}
	err := f.inner.Close()
	f.inner = nil
	f.b.mu.Lock()
	if f.at >= 0 { // otherwise an eviction in progress frees the slot
		f.b.removeLocked(f)
		f.b.used--
	}
	f.b.mu.Unlock()
	f.b.freed.Signal()
	return err
}
