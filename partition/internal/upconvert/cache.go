package upconvert

import (
	"slices"
	"sync"
	"time"
)

// A fetch reads a block several times: to find its first batch, to read it, and again when the next
// fetch continues in it. Blocks that were read in part are therefore cached for the whole process.
const (
	cacheBlocks = 256
	cacheBytes  = 16 << 20
	// cacheLifetime frees the memory, and keeps the cache from hiding corruption from the scrubber.
	cacheLifetime = 10 * time.Second
)

var (
	partlyRead blockCache
	cacheTimer = time.AfterFunc(1<<62, partlyRead.clear)
)

// blockCache is a FIFO cache of converted blocks.
type blockCache struct {
	mu     sync.RWMutex
	blocks []cachedBlock // oldest first
	bytes  int
}

type cachedBlock struct {
	file     *File
	position int64
	data     []byte
}

// copyTo fills the beginning of p from cached blocks, and returns the number of bytes.
func (c *blockCache) copyTo(p []byte, f *File, position int64) (n int) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for n < len(p) {
		next := position + int64(n)
		i := slices.IndexFunc(c.blocks, func(b cachedBlock) bool {
			return b.file == f && b.position <= next && next < b.position+int64(len(b.data))
		})
		if i < 0 {
			break
		}
		n += copy(p[n:], c.blocks[i].data[next-c.blocks[i].position:])
	}
	return n
}

// put takes ownership of data.
func (c *blockCache) put(f *File, position int64, data []byte) {
	if cap(data) > cacheBytes {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.blocks) == 0 {
		cacheTimer.Reset(cacheLifetime)
	}
	for len(c.blocks) == cacheBlocks || c.bytes+cap(data) > cacheBytes {
		c.bytes -= cap(c.blocks[0].data)
		c.blocks = slices.Delete(c.blocks, 0, 1)
	}
	c.blocks = append(c.blocks, cachedBlock{f, position, data})
	c.bytes += cap(data)
}

func (c *blockCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocks = nil
	c.bytes = 0
}
