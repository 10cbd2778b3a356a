package vfs

import (
	"errors"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// maxHeldBytes is the buffer size at which a file is written out, mimicking kernel writeback.
const maxHeldBytes = 8 << 20

// On average one in tearEvery writes tears its file before any sync.
const tearEvery = 4

// WithHeldWrites buffers writes in memory until they are synced, so that killing the process
// simulates a power loss. If rng is not nil, each file is torn once between syncs: fsys gets what
// CrashClone might leave of it. Truncate and Allocate are not buffered. See WithNameJournal for
// directory entries.
//
// Releasing a file lock counts as a clean shutdown and writes everything out. Buffered data reaches
// fsys only after its sync, so that a kill during the sync leaves a torn file. Synced data
// therefore survives the process, but not a real power loss.
func WithHeldWrites(fsys FS, rng *rand.Rand) FS {
	return &heldFS{FS: fsys, rng: rng, files: map[string]*heldBack{}}
}

type heldFS struct {
	FS
	mu    sync.Mutex // acquired before heldBack.mu
	rng   *rand.Rand
	files map[string]*heldBack // by path; those that were opened
}

// heldBack holds a file's unsynced writes. All handles of the file share it.
//
// A sync has three steps: beginSync sets due, the underlying file or volume is synced, and endSync writes
// writes[:due] to the file. Always due <= len(writes), and bytes is the total length of writes.
type heldBack struct {
	mu     sync.RWMutex
	rng    *rand.Rand
	writes []heldWrite // oldest first
	due    int         // number of writes that the sync in progress covers
	bytes  int
	torn   bool // tear has run since a write last left the buffer through drop
	// unwritten are the writes of failed syncs, oldest first. They stay readable but are never
	// written out. heldFile.failSync moves them here from writes. No later write overlaps them, because
	// forgetUnwritten cuts its range out first. Both functions are in writeback.go.
	unwritten []heldWrite
}

type heldWrite struct {
	at   int64
	data []byte
}

func (w heldWrite) end() int64 { return w.at + int64(len(w.data)) }

// of returns the buffer of the named file, and creates it if there is none.
func (h *heldFS) of(name string) *heldBack {
	name = filepath.Clean(name)
	h.mu.Lock()
	defer h.mu.Unlock()
	b := h.files[name]
	if b == nil {
		b = &heldBack{}
		if h.rng != nil {
			b.rng = rand.New(rand.NewPCG(h.rng.Uint64(), 0))
		}
		h.files[name] = b
	}
	return b
}

func (h *heldFS) Create(name string) (File, error) {
	b := h.of(name)
	b.mu.Lock() // else a sync of the volume might write the old bytes to the new file
	defer b.mu.Unlock()
	f, err := h.FS.Create(name)
	if err != nil {
		return nil, err
	}
	b.drop(len(b.writes))
	b.unwritten = nil
	return &heldFile{f, b, true}, nil
}

func (h *heldFS) Open(name string) (File, error)   { return h.open(name, h.FS.Open, false) }
func (h *heldFS) OpenRW(name string) (File, error) { return h.open(name, h.FS.OpenRW, true) }

func (h *heldFS) open(name string, open func(string) (File, error), writes bool) (File, error) {
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	return &heldFile{f, h.of(name), writes}, nil
}

func (h *heldFS) Remove(name string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.unlinkLocked(name, func() error { return h.FS.Remove(name) })
}

// unlinkLocked runs do, which removes or replaces name. Open handles keep their buffer. Writes
// covered by a sync in progress are written first, because a volume sync could no longer find the
// file, and a simulated power loss may restore it.
func (h *heldFS) unlinkLocked(name string, do func() error) error {
	name = filepath.Clean(name)
	err := h.withLocked(name, (*heldBack).endSync)
	if err == nil {
		err = do()
	}
	if err == nil {
		delete(h.files, name)
	}
	return err
}

func (h *heldFS) Rename(oldname, newname string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.unlinkLocked(newname, func() error { return h.FS.Rename(oldname, newname) }); err != nil {
		return err
	}
	from, to := filepath.Clean(oldname), filepath.Clean(newname)
	if b, isFile := h.files[from]; isFile { // avoids scanning all files under the lock
		delete(h.files, from)
		h.files[to] = b
		return nil
	}
	moved, dir := map[string]*heldBack{}, from+string(filepath.Separator)
	for name, b := range h.files {
		if rest, below := strings.CutPrefix(name, dir); below {
			delete(h.files, name)
			moved[filepath.Join(to, rest)] = b
		}
	}
	maps.Copy(h.files, moved)
	return nil
}

func (h *heldFS) Stat(name string) (Info, error) {
	info, err := h.FS.Stat(name)
	if err == nil && !info.IsDir {
		b := h.of(name)
		b.mu.RLock()
		defer b.mu.RUnlock()
		info.Size = b.size(info.Size)
	}
	return info, err
}

func (h *heldFS) Lookup(name string) (Entry, error) { return EntryOf(h.Stat(name)) }

func (h *heldFS) Lock(name string) (io.Closer, error) {
	lock, err := h.FS.Lock(name)
	if err != nil {
		return nil, err
	}
	return heldLock{lock, h}, nil
}

type heldLock struct {
	io.Closer
	fs *heldFS
}

func (l heldLock) Close() error {
	_ = l.fs.each((*heldBack).writeOut) // kernel writeback would not report errors either
	return l.Closer.Close()
}

// each calls do for every file with buffered writes, blocking renames meanwhile.
func (h *heldFS) each(do func(*heldBack, File) error) (failed error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for name := range h.files {
		failed = errors.Join(failed, h.withLocked(name, do))
	}
	return failed
}

// withLocked calls do for the named file if it has buffered writes.
func (h *heldFS) withLocked(name string, do func(*heldBack, File) error) error {
	b := h.files[name]
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.writes) == 0 {
		return nil
	}
	f, err := h.FS.OpenRW(name)
	if errors.Is(err, ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(do(b, f), f.Close())
}

func (h *heldFS) Volume(dir string) (Volume, error) {
	v, err := OpenVolume(h.FS, dir)
	if err != nil {
		return nil, err
	}
	return heldVolume{v, h}, nil
}

type heldVolume struct {
	Volume
	fs *heldFS
}

func (v heldVolume) Sync() error {
	return errors.Join(v.fs.each((*heldBack).beginSync), v.Volume.Sync(), v.fs.each((*heldBack).endSync))
}

// with calls do holding b.mu, which the methods below require.
func (b *heldBack) with(f File, do func(*heldBack, File) error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return do(b, f)
}

// visible returns the writes that reads must see, in the order in which they apply.
func (b *heldBack) visible() []heldWrite { return append(slices.Clip(b.writes), b.unwritten...) }

// size returns the file's size including buffered writes, given its underlying size.
func (b *heldBack) size(below int64) int64 {
	for _, w := range b.visible() {
		below = max(below, w.end())
	}
	return below
}

func (b *heldBack) beginSync(f File) error {
	b.due = len(b.writes)
	return b.tear(f)
}

func (b *heldBack) endSync(f File) error {
	for i, w := range b.writes[:b.due] {
		if _, err := f.WriteAt(w.data, w.at); err != nil {
			b.drop(i)
			return err
		}
	}
	b.drop(b.due)
	return nil
}

// writeOut writes the whole buffer to f.
func (b *heldBack) writeOut(f File) error {
	b.due = len(b.writes)
	return b.endSync(f)
}

// drop forgets the first n writes.
func (b *heldBack) drop(n int) {
	for _, w := range b.writes[:n] {
		b.bytes -= len(w.data)
	}
	b.writes = slices.Delete(b.writes, 0, n)
	b.due = max(0, b.due-n)
	b.torn = b.torn && n == 0
}

// tear writes to f what a power loss might leave of the buffered writes. They stay buffered, which
// hides the damage from this process.
func (b *heldBack) tear(f File) error {
	if b.rng == nil || b.torn || len(b.writes) == 0 {
		return nil
	}
	b.torn = true
	size, err := f.Size()
	if err != nil {
		return err
	}
	from, to := size, b.size(0)+pageSize-1
	for _, w := range b.writes {
		from = min(from, w.at)
	}
	from -= from % pageSize
	to -= to % pageSize
	if to-from > maxHeldBytes {
		return nil // the range is too large to load
	}
	// Load the affected pages into a node, the file type of Mem, and mark them as synced. The buffered writes
	// then become its unsynced changes, of which crasher.file keeps a random part, as in CrashClone.
	pages := &node{data: make([]byte, min(to, size)-from), before: map[int64][]byte{}}
	if _, err := f.ReadAt(pages.data, from); err != nil {
		return err
	}
	pages.syncData()
	for _, w := range b.writes {
		pages.write(w.data, w.at-from)
	}
	var left node
	(&crasher{rng: b.rng, c: Crash{Keep: 0.5, Torn: true}}).file(pages, &left)
	_, err = f.WriteAt(left.data, from)
	return err
}

type heldFile struct {
	File
	back   *heldBack
	writes bool // opened for writing
}

func (f *heldFile) Identify() (FileID, error) { return Identify(f.File) }

func (f *heldFile) ReadAt(p []byte, off int64) (int, error) {
	f.back.mu.RLock()
	defer f.back.mu.RUnlock()
	if len(f.back.visible()) == 0 {
		return f.File.ReadAt(p, off)
	}
	below, err := f.File.Size()
	if err != nil {
		return 0, err
	}
	n := int(min(int64(len(p)), max(0, f.back.size(below)-off)))
	clear(p[:n])
	if _, err := f.File.ReadAt(p[:n], off); err != nil && err != io.EOF {
		return 0, err
	}
	for _, w := range f.back.visible() {
		if from, to := max(w.at, off), min(w.end(), off+int64(n)); from < to {
			copy(p[from-off:to-off], w.data[from-w.at:])
		}
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *heldFile) WriteAt(p []byte, off int64) (int, error) {
	if !f.writes {
		return f.File.WriteAt(p, off) // returns the proper error
	}
	b := f.back
	b.mu.Lock()
	defer b.mu.Unlock()
	b.forgetUnwritten(off, off+int64(len(p)))
	// A sequential write extends the previous one, unless a sync in progress covers that.
	if n := len(b.writes); n > b.due && b.writes[n-1].end() == off {
		b.writes[n-1].data = append(b.writes[n-1].data, p...)
	} else {
		b.writes = append(b.writes, heldWrite{off, append([]byte(nil), p...)})
	}
	var err error
	b.bytes += len(p)
	if b.bytes > maxHeldBytes {
		err = b.writeOut(f.File)
	} else if b.rng != nil && b.rng.IntN(tearEvery) == 0 {
		err = b.tear(f.File)
	}
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

func (f *heldFile) Sync() error {
	return errors.Join(f.back.with(f.File, (*heldBack).beginSync), f.File.Sync(), f.back.with(f.File, (*heldBack).endSync))
}

func (f *heldFile) Truncate(size int64) error {
	f.back.mu.Lock()
	defer f.back.mu.Unlock()
	if err := f.back.writeOut(f.File); err != nil {
		return err
	}
	f.back.forgetUnwritten(size, math.MaxInt64)
	return f.File.Truncate(size)
}

func (f *heldFile) Size() (int64, error) {
	f.back.mu.RLock()
	defer f.back.mu.RUnlock()
	below, err := f.File.Size()
	return f.back.size(below), err
}
