package journal

import (
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
)

// This file provides the memory for record data that waits to be written to segments: the write cache (cachedtail.go),
// and the entries that a replay has read, which it calls its window (applier.go). Both use pages of a fixed size.
// A slab is one allocation from the operating system, which is divided into pages.

const (
	pageBytes = 8 << 10
	slabBytes = 4 << 20
)

// The write cache is shared by all journals of the process.
var (
	cachePages  pageAllocator
	memoryLimit atomic.Int64
)

// SetMemoryLimit sizes the write cache and the windows of replays.
func SetMemoryLimit(l memory.Limit) { memoryLimit.Store(int64(l)) }

// MemoryUsage returns the state of the write cache.
func MemoryUsage() memory.Usage {
	size := memory.Limit(memoryLimit.Load()).Size(memory.WriteCache)
	return memory.Usage{Pool: memory.WriteCache, Used: cachePages.used.Load(), Size: size}
}

// pageAllocator keeps pages outside Go's heap, where they would allow twice their size in
// garbage. A page must not be accessed after put. It is safe for concurrent use.
type pageAllocator struct {
	used atomic.Int64 // bytes that were taken; it changes under mu

	mu       sync.Mutex
	free     []*[pageBytes]byte
	releases []func() // one for each slab
}

// take returns a page, which may hold old data. It has no limit; the callers keep to their budgets.
func (a *pageAllocator) take() *[pageBytes]byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.free) == 0 {
		slab, release := platform.OffHeap(slabBytes)
		a.releases = append(a.releases, release)
		for ; len(slab) > 0; slab = slab[pageBytes:] {
			a.free = append(a.free, (*[pageBytes]byte)(slab))
		}
	}
	page := a.free[len(a.free)-1]
	a.free = a.free[:len(a.free)-1]
	a.used.Add(pageBytes)
	return page
}

// put frees a page. The last one returns the slabs to the system, unless there is only one.
func (a *pageAllocator) put(page *[pageBytes]byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.free = append(a.free, page)
	used := a.used.Add(-pageBytes)
	if used == 0 && len(a.releases) > 1 {
		clear(a.free[:cap(a.free)]) // the heap may grow into these addresses
		for _, release := range a.releases {
			release()
		}
		a.free = nil
		a.releases = nil
	}
}

// bufferPages holds the pages of every pageBuffer.
var bufferPages pageAllocator

// pageBuffer is a growing sequence of bytes outside Go's heap. Its owner must call free.
type pageBuffer struct {
	pages []*[pageBytes]byte
	size  int
}

func (b *pageBuffer) add(data []byte) {
	for len(data) > 0 {
		if b.size%pageBytes == 0 {
			b.pages = append(b.pages, bufferPages.take())
		}
		n := copy(b.pages[b.size/pageBytes][b.size%pageBytes:], data)
		data = data[n:]
		b.size += n
	}
}

// join returns a copy of the bytes.
func (b *pageBuffer) join() []byte {
	joined := make([]byte, b.size)
	for i, page := range b.pages {
		copy(joined[i*pageBytes:], page[:])
	}
	return joined
}

func (b *pageBuffer) free() {
	for i, page := range b.pages {
		b.pages[i] = nil
		bufferPages.put(page)
	}
	*b = pageBuffer{}
}
