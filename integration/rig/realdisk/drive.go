package realdisk

import (
	"bytes"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// sectorSize is the unit that a drive writes atomically. With 512 bytes, a cut could tear ext4's
// superblock, which only e2fsck repairs.
const sectorSize = 4096

// holdLimit bounds how long a flush is held. The kernel waits for a flush uninterruptibly, so a
// client that is killed before it cuts the power could otherwise never exit.
const holdLimit = 3 * time.Second

// drive is a block device with a volatile write cache.
type drive struct {
	medium *os.File // what survives a power cut
	size   int64

	mu sync.Mutex
	// cache has the writes since the last flush, oldest first. Reads see them on top of the medium.
	cache []cachedWrite
	// While off is set the medium does not change. Requests still succeed, so that the kernel can
	// unmount the file system without errors.
	off      bool
	held     chan struct{} // if not nil, flushes wait until it is closed
	rule     Rule
	rejected int
}

type cachedWrite struct {
	at   int64
	data []byte
}

// Rule selects the writes that a disk rejects with EIO. The zero value selects none.
type Rule struct {
	Containing string // empty matches every write
	Times      int
}

func (d *drive) read(into []byte, at int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, err := d.medium.ReadAt(into, at); err != nil {
		return err
	}
	for _, w := range d.cache {
		if from := max(at, w.at); from < min(at+int64(len(into)), w.at+int64(len(w.data))) {
			copy(into[from-at:], w.data[from-w.at:])
		}
	}
	return nil
}

func (d *drive) write(data []byte, at int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.rule.Times > 0 && bytes.Contains(data, []byte(d.rule.Containing)) {
		d.rule.Times--
		d.rejected++
		return syscall.EIO
	}
	d.cache = append(d.cache, cachedWrite{at, slices.Clone(data)})
	return nil
}

// flush writes the cache to the medium. After holdFlushes it first waits for powerOff, so that the caller
// cannot learn of a successful sync while the processes are being killed.
func (d *drive) flush() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if held := d.held; held != nil {
		d.mu.Unlock()
		select {
		case <-held:
		case <-time.After(holdLimit):
		}
		d.mu.Lock()
		d.held = nil
	}
	if d.off {
		return nil
	}
	for _, w := range d.cache {
		if _, err := d.medium.WriteAt(w.data, w.at); err != nil {
			return err
		}
	}
	d.cache = nil
	return nil
}

func (d *drive) holdFlushes() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.held = make(chan struct{})
}

// powerOff lets each cached sector reach the medium with probability keep.
func (d *drive) powerOff(keep float64, random *rand.Rand) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off, d.rule = true, Rule{}
	if d.held != nil {
		close(d.held)
		d.held = nil
	}
	for _, w := range d.cache {
		at := w.at
		for sector := range slices.Chunk(w.data, sectorSize) {
			if random.Float64() < keep {
				if _, err := d.medium.WriteAt(sector, at); err != nil {
					return err
				}
			}
			at += sectorSize
		}
	}
	return nil
}

func (d *drive) powerOn() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off, d.cache = false, nil
}

func (d *drive) reject(rule Rule) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rule = rule
}

func (d *drive) rejectedWrites() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rejected
}
