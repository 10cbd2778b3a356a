package journal

import (
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// gatherBytes is how much of a tail one system call writes.
const gatherBytes = 256 << 10

var gatherBuffers = sync.Pool{New: func() any { return new([gatherBytes]byte) }}

// cachedTail is the end of a segment that is in the write cache instead of its file. It is safe for concurrent use.
//
// Invariant: unless the tail is empty, the file has the bytes below start, and pages has the rest.
type cachedTail struct {
	// moving is held while the tail is written to the file or cut. Appends and reads do not wait for it.
	moving sync.Mutex

	// mu guards the rest, and is never held during I/O.
	mu         sync.RWMutex
	start, end int64              // positions in the segment; equal if the tail is empty
	pages      []*[pageBytes]byte // aligned with the segment; the first holds start
	appendedAt time.Time
	// Writing the tail changed the file's modification time from shown to actual, but not the segment.
	modified struct{ shown, actual int64 }
}

// add appends data at the segment's end.
func (t *cachedTail) add(data []byte, position int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.start == t.end {
		t.start, t.end = position, position
	}
	for len(data) > 0 {
		page, within := t.locate(t.end)
		if page == len(t.pages) {
			t.pages = append(t.pages, cachePages.take())
		}
		n := copy(t.pages[page][within:], data)
		data = data[n:]
		t.end += int64(n)
	}
	t.appendedAt = time.Now()
}

// locate returns the index in pages, and the offset in that page, of a position of the segment. The caller holds mu.
func (t *cachedTail) locate(position int64) (page, within int) {
	return int(position/pageBytes - t.start/pageBytes), int(position % pageBytes)
}

// bounds returns the positions of the tail, and false if it is empty.
func (t *cachedTail) bounds() (start, end int64, found bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.start, t.end, t.start < t.end
}

// read fills the tail's part of p, which begins at a position of the segment. The file has the first
// inFile bytes of p, and the cached bytes follow them.
func (t *cachedTail) read(p []byte, position int64) (inFile, cached int) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.start == t.end || position+int64(len(p)) <= t.start {
		return len(p), 0
	}
	inFile = int(max(t.start-position, 0))
	return inFile, t.copyLocked(p[inFile:], position+int64(inFile))
}

// copyLocked fills p from a position at or after start, as far as the tail reaches.
func (t *cachedTail) copyLocked(p []byte, position int64) (n int) {
	available := max(t.end-position, 0)
	p = p[:min(int64(len(p)), available)]
	for n < len(p) {
		page, within := t.locate(position + int64(n))
		n += copy(p[n:], t.pages[page][within:])
	}
	return n
}

// moveTo writes the present tail to its file, and drops it. Appends that arrive meanwhile stay cached.
// After an error the tail is unchanged.
func (t *cachedTail) moveTo(f vfs.File) error {
	t.moving.Lock()
	defer t.moving.Unlock()
	start, end, found := t.bounds()
	if !found {
		return nil
	}
	buffer := gatherBuffers.Get().(*[gatherBytes]byte)
	defer gatherBuffers.Put(buffer)
	shown := t.modifiedTime(f)
	for at := start; at < end; at += gatherBytes {
		part := buffer[:min(end-at, gatherBytes)]
		t.read(part, at)
		_, err := f.WriteAt(part, at)
		if err != nil {
			return err
		}
	}
	actual := vfs.Modified(f)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.modified.shown = shown
	t.modified.actual = actual
	t.keepLocked(end, t.end)
	return nil
}

// modifiedTime is vfs.Modified, without the changes that moveTo has made.
func (t *cachedTail) modifiedTime(f vfs.File) int64 {
	at := vfs.Modified(f)
	t.mu.RLock()
	defer t.mu.RUnlock()
	if at == t.modified.actual {
		return t.modified.shown
	}
	return at
}

// stat completes the description of the file.
func (t *cachedTail) stat(describe func() (vfs.Info, error)) (vfs.Info, error) {
	t.mu.RLock() // first, because the tail may move to the file just after describe
	found := t.start < t.end
	end := t.end
	appendedAt := t.appendedAt
	t.mu.RUnlock()
	info, err := describe()
	if err == nil && found {
		info.Size = end
		info.ModTime = appendedAt
	}
	return info, err
}

// cut drops the bytes from a position on.
func (t *cachedTail) cut(position int64) {
	t.moving.Lock()
	defer t.moving.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.keepLocked(t.start, min(max(position, t.start), t.end))
}

// keepLocked reduces the tail to a part of it, and frees the other pages.
func (t *cachedTail) keepLocked(start, end int64) {
	first, _ := t.locate(start)
	last, _ := t.locate(end - 1)
	var kept []*[pageBytes]byte
	for i, page := range t.pages {
		inRange := first <= i && i <= last
		if start < end && inRange {
			kept = append(kept, page)
		} else {
			t.pages[i] = nil
			cachePages.put(page)
		}
	}
	t.start, t.end = start, end
	t.pages = kept
}
