package vfs

import (
	"errors"
	"io"
	"path/filepath"
	"strings"
	"sync"
)

// heldMost is how much of one file is held back: the system, too, writes by itself in the end.
const heldMost = 8 << 20

// WithHeldWrites keeps what is written to files in memory until they are synced. Killing the process is then what cutting the power is: what
// was not synced is gone. Names and sizes that were set are not held back.
func WithHeldWrites(fsys FS) FS { return &heldFS{FS: fsys, files: map[string]*heldBack{}} }

type heldFS struct {
	FS
	mu    sync.Mutex
	files map[string]*heldBack // by path; those that were opened
}

// heldBack is what one file's writers have written since the last sync, for all who have it open.
type heldBack struct {
	mu     sync.RWMutex
	writes []heldWrite // in their order
	bytes  int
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
		b = &heldBack{}
		h.files[name] = b
	}
	return b
}

func (h *heldFS) Create(name string) (File, error) {
	f, err := h.FS.Create(name)
	if err != nil {
		return nil, err
	}
	b := h.of(name)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.writes, b.bytes = nil, 0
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
	err := h.FS.Remove(name)
	if err == nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.files, filepath.Clean(name)) // who has it open keeps it
	}
	return err
}

func (h *heldFS) Rename(oldname, newname string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.FS.Rename(oldname, newname); err != nil {
		return err
	}
	from, to := filepath.Clean(oldname), filepath.Clean(newname)
	delete(h.files, to)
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

// Sync writes out what is held back of every file.
func (v heldVolume) Sync() error {
	v.fs.mu.Lock()
	all := make(map[string]*heldBack, len(v.fs.files))
	for name, b := range v.fs.files {
		all[name] = b
	}
	v.fs.mu.Unlock()
	var failed error
	for name, b := range all {
		b.mu.Lock()
		if len(b.writes) > 0 {
			f, err := v.fs.FS.OpenRW(name)
			if err == nil {
				err = errors.Join(b.writeOut(f), f.Close())
			}
			if !errors.Is(err, ErrNotExist) {
				failed = errors.Join(failed, err)
			}
		}
		b.mu.Unlock()
	}
	return errors.Join(failed, v.Volume.Sync())
}

// size is that of the file with what is held back. The lock is held.
func (b *heldBack) size(below int64) int64 {
	for _, w := range b.writes {
		below = max(below, w.end())
	}
	return below
}

// writeOut gives what is held back to the system. The lock is held.
func (b *heldBack) writeOut(to File) error {
	for i, w := range b.writes {
		if _, err := to.WriteAt(w.data, w.at); err != nil {
			b.writes = b.writes[i:]
			return err
		}
	}
	b.writes, b.bytes = nil, 0
	return nil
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
	if n := len(b.writes); n > 0 && b.writes[n-1].end() == off {
		b.writes[n-1].data = append(b.writes[n-1].data, p...)
	} else {
		b.writes = append(b.writes, heldWrite{off, append([]byte(nil), p...)})
	}
	if b.bytes += len(p); b.bytes > heldMost {
		if err := b.writeOut(f.File); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

func (f *heldFile) Sync() error {
	f.back.mu.Lock()
	err := f.back.writeOut(f.File)
	f.back.mu.Unlock()
	return errors.Join(err, f.File.Sync())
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
