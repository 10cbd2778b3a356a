package vfs

import (
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// pageSize is the unit in which Mem remembers what a page held at the last sync.
const pageSize = 4096

// Mem is an in-memory file system that tracks what has been synced, so that CrashClone can simulate
// a power loss. "/" and "." always exist. It is safe for concurrent use.
type Mem struct {
	mu    sync.RWMutex
	root  *node
	locks map[string]bool
	now   func() time.Time
	last  time.Time // latest result of stamp

	errors writeErrors // of all files
}

var _ FS = (*Mem)(nil)

// NewMem makes an empty file system. now stamps files (nil: time.Now).
func NewMem(now func() time.Time) *Mem {
	if now == nil {
		now = time.Now
	}
	return &Mem{root: newDir(0, now()), locks: map[string]bool{}, now: now}
}

// stamp returns a strictly increasing modification time.
func (m *Mem) stamp() time.Time {
	if now := m.now().Round(0); now.After(m.last) {
		m.last = now
	} else {
		m.last = m.last.Add(1)
	}
	return m.last
}

// node is a file or a directory, guarded by Mem.mu.
type node struct {
	id          FileID
	isDir       bool
	mtime       time.Time
	syncedMtime time.Time

	// A file: its present bytes, its size at the last sync, and the old content of each page changed since.
	// data[:syncedSize], overlaid with before, is thus what the last sync saw; a truncation saves the pages
	// that it drops. before and unwritten are keyed by page number.
	data       []byte
	syncedSize int64
	before     map[int64][]byte
	// unwritten has the content on disk of each page that a failed sync has left clean.
	unwritten map[int64][]byte
	errors    writeErrors
	// unreadable has the numbers of the blocks that the disk cannot read (badblock.go).
	unreadable map[int64]bool

	// A directory: its current entries, those at the last SyncDir, and the operations since, oldest
	// first.
	names   map[string]*node
	synced  map[string]*node
	pending []dirOp
}

// dirOp links child as set and unlinks drop; either name may be empty. A rename within a directory
// is one dirOp and thus atomic in a crash, as on journaling file systems.
type dirOp struct {
	set, drop string
	child     *node
	at        time.Time
}

// lastInode is shared by all Mems, so that a CrashClone looks like another mount.
var lastInode atomic.Uint64

func newID(device uint64) FileID { return FileID{Device: device, Inode: lastInode.Add(1)} }

func newDir(device uint64, mtime time.Time) *node {
	return &node{id: newID(device), isDir: true, mtime: mtime, syncedMtime: mtime, names: map[string]*node{}, synced: map[string]*node{}}
}

func (d *node) apply(op dirOp) {
	if op.drop != "" {
		delete(d.names, op.drop)
	}
	if op.set != "" {
		d.names[op.set] = op.child
	}
	d.mtime = op.at
	d.pending = append(d.pending, op)
}

func pathErr(op, name string, err error) error { return &fs.PathError{Op: op, Path: name, Err: err} }

func split(name string) []string {
	clean := strings.Trim(filepath.Clean(name), "/")
	if clean == "" || clean == "." {
		return nil
	}
	return strings.Split(clean, "/")
}

// tooLong: a name has at most 255 bytes, as on all usual file systems.
func tooLong(parts []string) bool {
	return slices.ContainsFunc(parts, func(p string) bool { return len(p) > 255 })
}

// find returns the node, or nil.
func (m *Mem) find(parts []string) *node {
	n := m.root
	for _, p := range parts {
		if n == nil || !n.isDir {
			return nil
		}
		n = n.names[p]
	}
	return n
}

// parent returns the directory of a path and the last name.
func (m *Mem) parent(op, name string) (*node, string, error) {
	parts := split(name)
	if len(parts) == 0 {
		return nil, "", pathErr(op, name, fs.ErrInvalid)
	}
	if tooLong(parts) {
		return nil, "", pathErr(op, name, syscall.ENAMETOOLONG)
	}
	d := m.find(parts[:len(parts)-1])
	if d == nil || !d.isDir {
		return nil, "", pathErr(op, name, ErrNotExist)
	}
	return d, parts[len(parts)-1], nil
}

// Create implements FS.
func (m *Mem) Create(name string) (File, error) { return m.create(name, false) }

// CreateNew implements FS. A Mem has no permissions.
func (m *Mem) CreateNew(name string, _ fs.FileMode) (File, error) { return m.create(name, true) }

func (m *Mem) create(name string, exclusive bool) (File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, last, err := m.parent("create", name)
	if err != nil {
		return nil, err
	}
	n := d.names[last]
	switch {
	case n == nil:
		at := m.stamp()
		n = &node{id: newID(d.id.Device), mtime: at, before: map[int64][]byte{}}
		d.apply(dirOp{set: last, child: n, at: at})
	case exclusive:
		return nil, pathErr("create", name, ErrExist)
	case n.isDir:
		return nil, pathErr("create", name, syscall.EISDIR)
	default:
		n.truncate(0)
		n.mtime = m.stamp()
	}
	return &memFile{m: m, n: n, name: name, writable: true, errorCursor: n.errors.reported}, nil
}

// Open implements FS.
func (m *Mem) Open(name string) (File, error) { return m.open("open", name, false) }

// OpenRW implements FS.
func (m *Mem) OpenRW(name string) (File, error) { return m.open("openrw", name, true) }

func (m *Mem) open(op, name string, writable bool) (File, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n := m.find(split(name))
	if n == nil {
		return nil, pathErr(op, name, ErrNotExist)
	}
	if n.isDir {
		return nil, pathErr(op, name, syscall.EISDIR)
	}
	return &memFile{m: m, n: n, name: name, writable: writable, errorCursor: n.errors.reported}, nil
}

// Remove implements FS.
func (m *Mem) Remove(name string) error { return m.remove(name, false) }

// RemoveDir implements FS.
func (m *Mem) RemoveDir(name string) error { return m.remove(name, true) }

func (m *Mem) remove(name string, onlyDir bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, last, err := m.parent("remove", name)
	if err != nil {
		return err
	}
	n := d.names[last]
	if n == nil {
		return pathErr("remove", name, ErrNotExist)
	}
	if onlyDir && !n.isDir {
		return pathErr("remove", name, syscall.ENOTDIR)
	}
	if n.isDir && len(n.names) > 0 {
		return pathErr("remove", name, syscall.ENOTEMPTY)
	}
	d.apply(dirOp{drop: last, at: m.stamp()})
	return nil
}

// Rename implements FS.
func (m *Mem) Rename(oldname, newname string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	from, oldLast, err := m.parent("rename", oldname)
	if err != nil {
		return err
	}
	to, newLast, err := m.parent("rename", newname)
	if err != nil {
		return err
	}
	n := from.names[oldLast]
	if n == nil {
		return pathErr("rename", oldname, ErrNotExist)
	}
	if old := to.names[newLast]; old != nil && old != n {
		switch {
		case old.isDir != n.isDir:
			return pathErr("rename", newname, ErrExist)
		case old.isDir && len(old.names) > 0:
			return pathErr("rename", newname, syscall.ENOTEMPTY)
		}
	}
	if from == to {
		if oldLast != newLast {
			from.apply(dirOp{set: newLast, drop: oldLast, child: n, at: m.stamp()})
		}
		return nil
	}
	// A move between directories is two operations, so a crash may leave both names or neither.
	to.apply(dirOp{set: newLast, child: n, at: m.stamp()})
	from.apply(dirOp{drop: oldLast, at: m.stamp()})
	return nil
}

// Link implements FS. Stat does not report the file as HardLinked.
func (m *Mem) Link(oldname, newname string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.find(split(oldname))
	if n == nil {
		return pathErr("link", oldname, ErrNotExist)
	}
	if n.isDir {
		return pathErr("link", oldname, syscall.EPERM)
	}
	d, last, err := m.vacancy("link", newname)
	if err == nil {
		d.apply(dirOp{set: last, child: n, at: m.stamp()})
	}
	return err
}

// Mkdir implements FS.
func (m *Mem) Mkdir(name string, _ fs.FileMode) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, last, err := m.vacancy("mkdir", name)
	if err == nil {
		at := m.stamp()
		d.apply(dirOp{set: last, child: newDir(d.id.Device, at), at: at})
	}
	return err
}

// vacancy is parent for a name that must not exist.
func (m *Mem) vacancy(op, name string) (*node, string, error) {
	if m.find(split(name)) != nil {
		return nil, "", pathErr(op, name, ErrExist)
	}
	return m.parent(op, name)
}

// MkdirAll implements FS.
func (m *Mem) MkdirAll(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.root
	if tooLong(split(name)) {
		return pathErr("mkdir", name, syscall.ENAMETOOLONG)
	}
	for _, p := range split(name) {
		next := n.names[p]
		if next == nil {
			next = newDir(n.id.Device, m.stamp())
			n.apply(dirOp{set: p, child: next, at: next.mtime})
		}
		if !next.isDir {
			return pathErr("mkdir", name, syscall.ENOTDIR)
		}
		n = next
	}
	return nil
}

// ReadDir implements FS.
func (m *Mem) ReadDir(name string) ([]string, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n, err := m.dir("readdir", name)
	if err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(n.names)), nil
}

func (m *Mem) dir(op, name string) (*node, error) {
	n := m.find(split(name))
	if n == nil {
		return nil, pathErr(op, name, ErrNotExist)
	}
	if !n.isDir {
		return nil, pathErr(op, name, syscall.ENOTDIR)
	}
	return n, nil
}

// Stat implements FS.
func (m *Mem) Stat(name string) (Info, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n := m.find(split(name))
	if n == nil {
		return Info{}, pathErr("stat", name, ErrNotExist)
	}
	return Info{Size: int64(len(n.data)), ModTime: n.mtime, IsDir: n.isDir, ID: n.id}, nil
}

// Lookup implements FS.
func (m *Mem) Lookup(name string) (Entry, error) { return EntryOf(m.Stat(name)) }

// SetModTime implements FS.
func (m *Mem) SetModTime(name string, t time.Time) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.find(split(name))
	if n == nil {
		return pathErr("chtimes", name, ErrNotExist)
	}
	n.mtime = t
	return nil
}

// SyncDir implements FS.
func (m *Mem) SyncDir(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.dir("syncdir", name)
	if err != nil {
		return err
	}
	n.syncNames()
	return nil
}

func (n *node) syncNames() {
	n.synced, n.syncedMtime = maps.Clone(n.names), n.mtime
	n.pending = nil
}

// Lock implements FS.
func (m *Mem) Lock(name string) (io.Closer, error) {
	clean := filepath.Clean(name)
	m.mu.RLock()
	held := m.locks[clean]
	m.mu.RUnlock()
	if held {
		return nil, pathErr("lock", name, ErrLocked)
	}
	if _, err := m.Stat(name); err != nil {
		f, err := m.Create(name)
		if err != nil {
			return nil, err
		}
		if err := f.Close(); err != nil {
			return nil, err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.locks[clean] {
		return nil, pathErr("lock", name, ErrLocked)
	}
	m.locks[clean] = true
	return &memLock{m: m, name: clean}, nil
}

// HasLockedFiles reports whether any lock is held.
func (m *Mem) HasLockedFiles() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return len(m.locks) > 0
}

type memLock struct {
	m    *Mem
	name string
	once sync.Once
}

func (l *memLock) Close() error {
	l.once.Do(func() {
		l.m.mu.Lock()
		defer l.m.mu.Unlock()
		delete(l.m.locks, l.name)
	})
	return nil
}

// remember keeps the synced content of the pages that [from, to) touches, once each until the next sync.
func (n *node) remember(from, to int64) {
	for page := from / pageSize; page*pageSize < to; page++ {
		start := page * pageSize
		if start >= n.syncedSize {
			return
		}
		if _, ok := n.before[page]; !ok {
			// Bytes past the synced size are not part of the synced content, and before holds only that.
			end := min(start+pageSize, n.syncedSize, int64(len(n.data)))
			if end > start {
				n.before[page] = slices.Clone(n.data[start:end])
			}
		}
	}
}

func (n *node) write(p []byte, off int64) {
	end := off + int64(len(p))
	n.remember(off, end)
	n.redirty(off, end)
	n.grow(end)
	copy(n.data[off:], p)
}

func (n *node) truncate(size int64) {
	old := int64(len(n.data))
	if size < old {
		n.remember(size, old)
		n.redirty(size, old)
		n.forgetUnreadable(size, old)
		n.data = n.data[:size]
		return
	}
	n.grow(size)
}

// grow extends the data with zeros.
func (n *node) grow(size int64) {
	old := int64(len(n.data))
	if size <= old {
		return
	}
	n.data = slices.Grow(n.data, int(size-old))[:size]
	clear(n.data[old:])
}

type memFile struct {
	m        *Mem
	n        *node
	name     string
	writable bool
	closed   bool // guarded by m.mu

	errorCursor int // into n.errors; guarded by m.mu
}

func (f *memFile) check(op string, write bool) error {
	if f.closed {
		return pathErr(op, f.name, fs.ErrClosed)
	}
	if write && !f.writable {
		return pathErr(op, f.name, fs.ErrPermission)
	}
	return nil
}

func (f *memFile) Name() string { return f.name }

func (f *memFile) Identify() (FileID, error) {
	f.m.mu.RLock()
	defer f.m.mu.RUnlock()
	return f.n.id, nil
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	f.m.mu.RLock()
	defer f.m.mu.RUnlock()
	if err := f.check("read", false); err != nil {
		return 0, err
	}
	if off < 0 {
		return 0, pathErr("read", f.name, fs.ErrInvalid)
	}
	if off >= int64(len(f.n.data)) {
		if len(p) == 0 {
			return 0, nil
		}
		return 0, io.EOF
	}
	end := min(off+int64(len(p)), int64(len(f.n.data)))
	readable := f.n.readableTo(off, end)
	n := copy(p, f.n.data[off:readable])
	if readable < end {
		return n, pathErr("read", f.name, syscall.EIO)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("write", true); err != nil {
		return 0, err
	}
	if off < 0 {
		return 0, pathErr("write", f.name, fs.ErrInvalid)
	}
	err := f.n.overwriteUnreadable(off, off+int64(len(p)))
	if err != nil {
		return 0, pathErr("write", f.name, err)
	}
	f.n.write(p, off)
	f.n.mtime = f.m.stamp()
	return len(p), nil
}

func (f *memFile) Sync() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("sync", false); err != nil {
		return err
	}
	f.n.syncData()
	return f.n.errors.report(&f.errorCursor, f.name)
}

func (n *node) syncData() {
	n.syncedSize, n.syncedMtime = int64(len(n.data)), n.mtime
	clear(n.before)
}

func (f *memFile) Truncate(size int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("truncate", true); err != nil {
		return err
	}
	if size < 0 {
		return pathErr("truncate", f.name, fs.ErrInvalid)
	}
	f.n.truncate(size)
	f.n.mtime = f.m.stamp()
	return nil
}

func (f *memFile) Allocate(size int64) error { return f.Truncate(size) }

func (f *memFile) Size() (int64, error) {
	f.m.mu.RLock()
	defer f.m.mu.RUnlock()
	if err := f.check("size", false); err != nil {
		return 0, err
	}
	return int64(len(f.n.data)), nil
}

func (f *memFile) Close() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("close", false); err != nil {
		return err
	}
	f.closed = true
	return nil
}
