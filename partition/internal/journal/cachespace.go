package journal

import (
	"errors"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

const cacheSpaceName = "barnabas.writecache"

// cacheSpace holds disk space for the records in the write cache, as a preallocated file without content.
// They thus count as used space, and no other program can take it. Preallocating in the segments
// themselves would fragment them. It is safe for concurrent use.
//
// Invariant: the file has at least the bytes that were taken and not released.
type cacheSpace struct {
	fs   vfs.FS
	path string

	resizing sync.Mutex // held while the file changes; taken before mu

	mu    sync.Mutex
	taken int64 // bytes that are reserved for cached records
	size  int64 // bytes that the file is known to have allocated
}

// slackFor returns how far the file is allocated ahead, so that its size changes rarely.
func slackFor(taken int64) int64 { return min(max(taken/4, 1<<20), 8<<20) }

// add changes the reserved bytes, but not the file. It returns both counters, so add(0) only reads them.
func (c *cacheSpace) add(bytes int64) (taken, size int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.taken += bytes
	return c.taken, c.size
}

// take holds space for further bytes, or returns false.
func (c *cacheSpace) take(bytes int64) bool {
	taken, size := c.add(bytes)
	if taken <= size {
		return true
	}
	err := c.grow()
	if err != nil {
		c.add(-bytes)
	}
	return err == nil
}

// release gives up the space of bytes that are about to be written, or were dropped.
func (c *cacheSpace) release(bytes int64) {
	taken, size := c.add(-bytes)
	if size > taken+2*slackFor(taken) {
		c.shrink(slackFor(taken))
	}
}

// grow allocates the bytes that are taken, and some slack, unless a concurrent call has done so.
func (c *cacheSpace) grow() error {
	c.resizing.Lock()
	defer c.resizing.Unlock()
	taken, size := c.add(0)
	if taken <= size {
		return nil
	}
	f, err := c.fs.OpenRW(c.path)
	if errors.Is(err, vfs.ErrNotExist) {
		f, err = c.fs.Create(c.path)
	}
	if err != nil {
		return err
	}
	wanted := taken + slackFor(taken)
	err = f.Allocate(wanted)
	if err != nil {
		return errors.Join(err, f.Truncate(size), f.Close()) // a part may have been allocated
	}
	c.setSize(wanted)
	return f.Close()
}

// shrink frees the space that is not taken, except for slack bytes.
func (c *cacheSpace) shrink(slack int64) {
	c.resizing.Lock()
	defer c.resizing.Unlock()
	c.mu.Lock()
	c.size = min(c.size, c.taken+slack)
	size := c.size
	c.mu.Unlock()
	f, err := c.fs.OpenRW(c.path)
	if err == nil {
		_ = errors.Join(f.Truncate(size), f.Close()) // the file stays larger until its next change
	}
}

// remove deletes the file. The cache must be empty.
func (c *cacheSpace) remove() {
	c.resizing.Lock()
	defer c.resizing.Unlock()
	c.setSize(0)
	if _, err := c.fs.Stat(c.path); err == nil {
		_ = c.fs.Remove(c.path) // the next start tries again
	}
}

func (c *cacheSpace) setSize(size int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.size = size
}
