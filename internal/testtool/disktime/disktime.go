// Package disktime models how long a block device takes. Package realdisk applies it below a real
// file system, and Files applies it to an in-memory one in virtual time.
package disktime

import (
	"sync"
	"time"
)

// Device serves its requests in the order of their arrival, and has no write cache. A zero field costs nothing.
type Device struct {
	// Seek is the cost of a transfer that does not continue the previous one.
	Seek time.Duration
	// Flush is the cost of a flush that follows writes.
	Flush time.Duration
	// Latency is added to each transfer, without occupying the device.
	Latency time.Duration
	// BytesPerSecond and IOPS limit transfers. As in clouds, an operation has up to 256 KiB.
	BytesPerSecond, IOPS int64
}

const operationBytes = 256 << 10

// Devices are a 7,200 rpm SATA drive and two network volumes.
var Devices = map[string]Device{
	"spinning":   {Seek: 4 * time.Millisecond, Flush: 4 * time.Millisecond, BytesPerSecond: 160e6},
	"cloud-500":  {Latency: time.Millisecond, BytesPerSecond: 125e6, IOPS: 500},
	"cloud-3000": {Latency: time.Millisecond, BytesPerSecond: 125e6, IOPS: 3000},
}

// CachedPartitions returns a number of active partitions from which a log directory on the device uses
// all of the broker's write cache (docs/dev/design/journal.md).
func (d Device) CachedPartitions() int {
	if d.Seek > 0 {
		return 60
	}
	return 210
}

// Queue is the state of one Device. Its methods return when a request ends, and do not wait for that.
// It is safe for concurrent use.
type Queue struct {
	Device Device

	mu    sync.Mutex
	free  time.Time // when all earlier requests have left the device
	head  int64     // where the last transfer ended
	dirty bool      // there was a write since the last flush
}

// Elsewhere is a position that always needs a seek.
const Elsewhere = -1

// Transfer queues a read or a write.
func (q *Queue) Transfer(position, bytes int64, write bool) time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	operations := (bytes + operationBytes - 1) / operationBytes
	cost := max(atRate(bytes, q.Device.BytesPerSecond), atRate(operations, q.Device.IOPS))
	if position == Elsewhere || position != q.head {
		cost += q.Device.Seek
	}
	q.head, q.dirty = position+bytes, q.dirty || write
	return q.occupy(cost).Add(q.Device.Latency)
}

// Flush queues a flush.
func (q *Queue) Flush() time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.dirty {
		return q.occupy(0)
	}
	q.dirty = false
	return q.occupy(q.Device.Flush)
}

func (q *Queue) occupy(cost time.Duration) time.Time {
	if now := time.Now(); now.After(q.free) {
		q.free = now
	}
	q.free = q.free.Add(cost)
	return q.free
}

func atRate(amount, perSecond int64) time.Duration {
	if perSecond == 0 {
		return 0
	}
	return time.Duration(amount) * time.Second / time.Duration(perSecond)
}
