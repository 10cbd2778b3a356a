package log

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/partition/record"
)

// Down-converting a compressed batch means recompressing it, and the groups that consume a topic
// tend to fetch the same batches at about the same time. The latest wrapper messages are therefore
// cached, in chunks from the pool memory.LogTail.
const (
	wrapperPoolDivisor = 4   // the cache takes at most a quarter of the pool
	wrappersPerChunk   = 256 // bounds the index when wrappers are tiny
	wrapperIdleTime    = 10 * time.Second
)

var (
	wrappers wrapperCache
	// wrapperIdleTimer returns the chunks to the pool when nothing is being converted.
	wrapperIdleTimer = time.AfterFunc(1<<62, wrappers.clear)
)

// Wrappers is one log's part of the process-wide cache, and a record.WrapperCache. The cache does not keep the log
// alive. It is safe for concurrent use.
//
// A wrapper that an old producer has sent can be served to an old consumer without being compressed again. It is worth
// a place in the cache only if a consumer is about to fetch it. Each fetch that could have used one, and that reaches
// the end of the log, therefore renews an allowance from which the following wrappers are paid. A log whose consumer
// leaves or falls behind caches only that much in vain.
type Wrappers struct {
	logID     uint64       // unique in the process
	allowance atomic.Int64 // in bytes
}

// lastLogID is the highest Wrappers.logID so far.
var lastLogID atomic.Uint64

// sentWrapperAllowance is the renewed allowance, in bytes.
const sentWrapperAllowance = 2 * recentChunk

// Wrappers returns the cache of l's down-converted batches.
func (l *Log) Wrappers() *Wrappers { return &l.wrappers }

// ExpectSent records that a consumer has reached the end of the log, and can use its producers' wrappers.
func (w *Wrappers) ExpectSent() { w.allowance.Store(sentWrapperAllowance) }

// AdmitSent reports whether a producer's wrapper of size bytes should be cached, and charges the allowance.
func (w *Wrappers) AdmitSent(size int) bool {
	return w.allowance.Load() > 0 && w.allowance.Add(-int64(size)) >= 0
}

// Append implements record.WrapperCache.
func (w *Wrappers) Append(dst []byte, b record.Batch, magic int8) []byte {
	return wrappers.append(dst, wrapperKey{w.logID, [record.HeaderSize]byte(b), magic})
}

// Put implements record.WrapperCache.
func (w *Wrappers) Put(b record.Batch, magic int8, wrapper []byte) {
	wrappers.put(wrapperKey{w.logID, [record.HeaderSize]byte(b), magic}, wrapper)
	wrapperIdleTimer.Reset(wrapperIdleTime)
}

// wrapperKey identifies a conversion. The header includes the offsets, leader epoch, record count
// and CRC, so entries need no invalidation when truncation or compaction replaces a batch.
type wrapperKey struct {
	logID  uint64
	header [record.HeaderSize]byte
	magic  int8
}

// wrapperCache is a FIFO cache that overwrites its oldest chunk when it cannot grow.
//
// A wrapper is the compressed message of format v0 or v1 that one batch becomes. Since chunks are reused,
// readers copy a wrapper while they hold mu. Each chunk has recentChunk bytes (recent.go).
type wrapperCache struct {
	mu     sync.RWMutex
	index  map[wrapperKey][]byte // slices of the chunks
	chunks []wrapperChunk        // oldest first
}

type wrapperChunk struct {
	bytes []byte
	keys  []wrapperKey
}

func (c *wrapperCache) append(dst []byte, key wrapperKey) []byte {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return append(dst, c.index[key]...)
}

func (c *wrapperCache) put(key wrapperKey, wrapper []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(wrapper) > recentChunk || c.index[key] != nil {
		return
	}
	chunk := c.chunkFor(len(wrapper))
	if chunk == nil {
		return
	}
	if c.index == nil {
		c.index = map[wrapperKey][]byte{}
	}
	at := len(chunk.bytes)
	chunk.bytes = append(chunk.bytes, wrapper...)
	chunk.keys = append(chunk.keys, key)
	c.index[key] = chunk.bytes[at:]
}

// chunkFor returns a chunk with size free bytes, or nil if the cache has none and the pool is full.
func (c *wrapperCache) chunkFor(size int) *wrapperChunk {
	n := len(c.chunks)
	if n > 0 {
		if last := &c.chunks[n-1]; len(last.bytes)+size <= recentChunk && len(last.keys) < wrappersPerChunk {
			return last
		}
	}
	if int64(n+1)*recentChunk <= MemoryUsage().Size/wrapperPoolDivisor {
		if bytes := newRecent(recentChunk); bytes != nil {
			c.chunks = append(c.chunks, wrapperChunk{bytes: bytes})
			return &c.chunks[n]
		}
	}
	if n == 0 {
		return nil
	}
	oldest := c.chunks[0]
	for _, key := range oldest.keys {
		delete(c.index, key)
	}
	copy(c.chunks, c.chunks[1:])
	c.chunks[n-1] = wrapperChunk{oldest.bytes[:0], oldest.keys[:0]}
	return &c.chunks[n-1]
}

func (c *wrapperCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.index = nil
	c.chunks = nil
}
