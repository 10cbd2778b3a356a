package log

import (
	"errors"
	"runtime"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/partition/internal/journal"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Followers and tailing consumers read a leader's appends immediately, so the latest validated
// batches are cached in two chunks of a few appends each. All logs share the pool memory.LogTail.
// Anything not cached is read from the file.
const recentChunk = 256 << 10 // maximum chunk size in bytes

var (
	recentBytes atomic.Int64 // of chunks that somebody may still read
	memoryLimit atomic.Int64 // of the process
)

// SetMemoryLimit sizes the cache of recent batches and the write cache, which all logs of the process share.
func SetMemoryLimit(l memory.Limit) {
	memoryLimit.Store(int64(l))
	journal.SetMemoryLimit(l)
}

// WriteCacheUsage returns the state of the cache of journaled appends.
func WriteCacheUsage() memory.Usage { return journal.MemoryUsage() }

// MemoryUsage returns the state of the cache of recent batches.
func MemoryUsage() memory.Usage {
	return memory.Usage{Pool: memory.LogTail, Used: recentBytes.Load(),
		Size: memory.Limit(memoryLimit.Load()).Size(memory.LogTail)}
}

// recent is a run of batches at the end of a segment. Bytes once written do not change: readers keep slices of them.
//
// active.recent has two chunks. Invariant: unless they are empty, recent[1] ends at the end of the segment, and
// recent[0] ends where recent[1] begins. An append that is not cached empties both. So a chunk needs no end
// offset: each offset from its base on is in it or in the newer one.
type recent struct {
	at    int64     // position in the segment
	base  id.Offset // first offset
	bytes []byte
}

// remember keeps batches that are about to be written at a.size.
func (a *active) remember(batches []byte) {
	r := &a.recent[1]
	// A new chunk begins if the newer one is full, or does not end at the end of the segment. Only a full one
	// is kept as the older.
	if r.at+int64(len(r.bytes)) != a.size || len(r.bytes)+len(batches) > cap(r.bytes) {
		a.recent[0] = *r
		if r.at+int64(len(r.bytes)) != a.size {
			a.recent[0] = recent{}
		}
		*r = recent{at: a.size, base: record.Batch(batches).BaseOffset(), bytes: newRecent(len(batches))}
		if r.bytes == nil {
			a.recent = [2]recent{}
			return
		}
	}
	r.bytes = append(r.bytes, batches...)
}

// newRecent allocates a chunk for an append of first bytes. It returns nil if the append is too
// large or the pool is full.
//
// Readers keep slices of a chunk, so it counts against the pool until the garbage collector frees it.
func newRecent(first int) []byte {
	size := int64(min(4*first, recentChunk))
	if pool := MemoryUsage(); size < int64(first) || pool.Used+size > pool.Size {
		return nil
	}
	b := make([]byte, 0, size)
	recentBytes.Add(size)
	runtime.AddCleanup(&b[:1][0], func(n int64) { recentBytes.Add(-n) }, size)
	return b
}

// Cached reports whether a Read at offset would now be served from memory, without waiting for the disk.
func (l *Log) Cached(offset id.Offset) bool { return l.segments.current.Load().caches(offset) }

// ErrNotCached is the only error of ReadCached.
var ErrNotCached = errors.New("the batches are not in memory")

// ReadCached is Read for a caller that must not wait for the disk.
func (l *Log) ReadCached(f Fetch) ([]byte, error) {
	v := l.segments.current.Load()
	if !v.caches(f.Offset) {
		return nil, ErrNotCached
	}
	data, err := l.reader.read(v, f)
	if err != nil { // the caller repeats it with Read, whose errors it handles
		return nil, ErrNotCached
	}
	return data, nil
}

func (v *version) caches(offset id.Offset) bool {
	return !v.closed && v.active.caches(offset)
}

func (a *active) caches(offset id.Offset) bool {
	return a.recent[0].holds(offset) || a.recent[1].holds(offset)
}

// readRecent is Read from memory; ok is false if the offset is not there.
func (a *active) readRecent(f Fetch, limit id.Offset) (data []byte, ok bool) {
	older := &a.recent[0]
	newer := &a.recent[1]
	near := int64(floorEntry(a.index, int64(f.Offset-a.base)).position)
	if newer.holds(f.Offset) {
		data, _ = newer.read(f, limit, near)
		return data, true
	}
	if !older.holds(f.Offset) {
		return nil, false
	}
	data, all := older.read(f, limit, near)
	if !all || len(data) == 0 {
		return data, true
	}
	more, _ := newer.read(Fetch{Offset: newer.base, MaxBytes: f.MaxBytes - len(data)}, limit, newer.at)
	return append(data, more...), true // copies, since data has no spare capacity
}

func (r *recent) holds(offset id.Offset) bool { return len(r.bytes) > 0 && offset >= r.base }

// read serves f from the chunk, searching from segment position near. all means that it reached the
// chunk's end.
func (r *recent) read(f Fetch, limit id.Offset, near int64) (data []byte, all bool) {
	from := -1
	to := int(max(0, near-r.at))
	for to < len(r.bytes) {
		b, _, _ := record.Next(r.bytes[to:]) // checked when it came
		if from < 0 && b.LastOffset() < f.Offset {
			to += len(b)
			continue
		}
		if from < 0 {
			from = to
		}
		mayExceedMax := to == from && f.MinOneBatch
		tooLarge := to+len(b)-from > f.MaxBytes && !mayExceedMax
		if b.LastOffset() >= limit || tooLarge {
			return r.bytes[from:to:to], false
		}
		to += len(b)
	}
	if from < 0 {
		return nil, true
	}
	return r.bytes[from:to:to], true
}

// Forget drops the cached batches if nothing was appended since the last call. It never waits: while
// a writer holds the log, perhaps for a hung disk, the batches stay until a later call.
func (l *Log) Forget() {
	if v := l.segments.current.Load(); v.active.recent[1].bytes == nil || l.forgetAt.Swap(int64(v.end)) != int64(v.end) {
		return
	}
	if !l.segments.writer.TryLock() {
		return
	}
	defer l.segments.writer.Unlock()
	next := *l.segments.current.Load()
	next.active.recent = [2]recent{}
	l.segments.current.Store(&next)
}
