package log

import (
	"sync"
	"time"
	"weak"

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

// Wrappers returns the cache of l's down-converted batches.
func (l *Log) Wrappers() record.WrapperCache { return logWrappers{weak.Make(l)} }

// logWrappers is one log's view of the process-wide cache. It does not keep the log alive.
type logWrappers struct{ log weak.Pointer[Log] }

func (w logWrappers) Append(dst []byte, b record.Batch, magic int8) []byte {
	return wrappers.append(dst, wrapperKey{w.log, [record.HeaderSize]byte(b), magic})
}

func (w logWrappers) Put(b record.Batch, magic int8, wrapper []byte) {
	wrappers.put(wrapperKey{w.log, [record.HeaderSize]byte(b), magic}, wrapper)
	wrapperIdleTimer.Reset(wrapperIdleTime)
}

// wrapperKey identifies a conversion. The header includes the offsets, leader epoch, record count
// and CRC, so entries need no invalidation when truncation or compaction replaces a batch.
type wrapperKey struct {
	log    weak.Pointer[Log]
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
