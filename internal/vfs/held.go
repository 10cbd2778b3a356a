package vfs

import (
	"errors"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// heldMost is how much of one file is held back: the system, too, writes by itself in the end.
const maxHeldBytes = 8 << 20

// tearEvery: one in so many writes tears its file without waiting for a sync.
const tearEvery = 4

// WithHeldWrites keeps what is written to files in memory until a sync of them ends. Killing the process is then what cutting the power is.
// Once between two syncs a file is torn: it gets what CrashClone might leave of it at that moment. Without rng none is. Sizes that were set are not held back.
// For names there is WithNameJournal.
//
// Who gives up a lock is ending in good order, so all is written then.
// fsys gets the bytes after its own sync, so that a kill during that sync finds the file torn. They outlive the process, not the machine.
func WithHeldWrites(fsys FS, rng *rand.Rand) FS {
	return &heldFS{FS: fsys, rng: rng, files: map[string]*heldBack{}}
}

type heldFS struct {
	FS
	mu    sync.Mutex // taken before that of a file
	rng   *rand.Rand
	files map[string]*heldBack // by path; those that were opened
}

// heldBack is what one file's writers have written since the last sync, for all who have it open.
type heldBack struct {
	mu     sync.RWMutex
	rng    *rand.Rand
	writes []heldWrite // in their order
	due    int         // so many of them came before a sync that is under way
	bytes  int
	torn   bool
}

type heldWrite struct {
	at   int64
	data []byte
}

func (w heldWrite) end() int64 { return w.at + int64(len(w.data)) }

func (h *heldFS) of(name string) *heldBack {
	name = filepath.Clean(name)
	h.mu.Lock()
	defer h.mu.Unlock()
	b := h.files[name]
	if b == nil {
		if b = (&heldBack{}); h.rng != nil {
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

// unnameLocked has do take a file's name away. Who has the file open keeps it.
// A sync of the volume would not find it any more, and a power cut may bring it back. So it first gets what is due.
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
	if b, isFile := h.files[from]; isFile { // no need to look at all others, while everybody waits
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
	for name, b := range moved {
		h.files[name] = b
	}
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
	_ = l.fs.each((*heldBack).writeOut) // the system tells nobody either
	return l.Closer.Close()
}

// each does something to every file of which writes are held back. No file changes its name meanwhile.
func (h *heldFS) each(do func(*heldBack, File) error) (failed error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for name := range h.files {
		failed = errors.Join(failed, h.withLocked(name, do))
	}
	return failed
}

// withLocked does something to a file, if writes of it are held back.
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

// with does something to the file with the lock held, as the methods below need it.
func (b *heldBack) with(f File, do func(*heldBack, File) error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return do(b, f)
}

// size is that of the file with what is held back.
func (b *heldBack) size(below int64) int64 {
	for _, w := range b.writes {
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

// writeOut gives all that is held back to the system.
func (b *heldBack) writeOut(f File) error {
	b.due = len(b.writes)
	return b.endSync(f)
}

// drop forgets the first n writes.
func (b *heldBack) drop(n int) {
	for _, w := range b.writes[:n] {
		b.bytes -= len(w.data)
	}
	b.writes, b.due, b.torn = slices.Delete(b.writes, 0, n), max(0, b.due-n), b.torn && n == 0
}

// tear gives the system what a power cut might leave of the writes. They stay held, and hide it from this process.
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
	if from, to = from-from%pageSize, to-to%pageSize; to-from > maxHeldBytes {
		return nil // too far apart to be read for this
	}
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
	writes bool // it was not opened for reading only
}

func (f *heldFile) ReadAt(p []byte, off int64) (int, error) {
	f.back.mu.RLock()
	defer f.back.mu.RUnlock()
	if len(f.back.writes) == 0 {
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
	for _, w := range f.back.writes {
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
		return f.File.WriteAt(p, off) // which says what is wrong
	}
	b := f.back
	b.mu.Lock()
	defer b.mu.Unlock()
	if n := len(b.writes); n > b.due && b.writes[n-1].end() == off {
		b.writes[n-1].data = append(b.writes[n-1].data, p...)
	} else {
		b.writes = append(b.writes, heldWrite{off, append([]byte(nil), p...)})
	}
	var err error
	if b.bytes += len(p); b.bytes > maxHeldBytes {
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
	return f.File.Truncate(size)
}

func (f *heldFile) Size() (int64, error) {
	f.back.mu.RLock()
	defer f.back.mu.RUnlock()
	below, err := f.File.Size()
	return f.back.size(below), err
}
