package journal

import "time"

// device derives the sizes of writes from the latency of the disk. A write should be large enough
// for its transfer to outweigh that latency. A wrong estimate costs speed, never durability.
type device struct {
	// latency is the shortest synced write to the journal since it started, or 0 before the first.
	// Unlike an average, it does not grow with the load.
	latency time.Duration
}

// The sizes for a disk with fastLatency or less. They grow in proportion to the latency, up to maxScale times.
const (
	fastLatency = 250 * time.Microsecond
	maxScale    = 16

	fastAppend = 128 << 10
	fastFrame  = 2 << 20
	fastStep   = 256 << 10
)

// slowLatency separates spinning disks and network volumes from local SSDs.
const slowLatency = time.Millisecond

func (d device) slow() bool { return d.latency >= slowLatency }

// observe records the duration of a synced write.
func (d *device) observe(took time.Duration) {
	if d.latency == 0 || took < d.latency {
		d.latency = max(took, 1)
	}
}

// scale is 1 on a local SSD, and maxScale on a spinning disk.
func (d device) scale() int { return int(min(max(d.latency/fastLatency, 1), maxScale)) }

const (
	// transferBytes is what a slow disk, at 100 MB/s, transfers in fastLatency.
	transferBytes = 24 << 10
	// largestAppend is the highest maxAppend of any device. It is below the 1 MiB that a replica
	// fetches while it catches up.
	largestAppend = 768 << 10
)

// seeks reports whether the latency is that of a spinning disk.
func (d device) seeks() bool { return d.scale() == maxScale }

// maxAppend is the largest append in bytes that is cheaper to write twice than to sync: its second
// transfer takes no longer than the latency that it saves. A spinning disk also saves a seek.
func (d device) maxAppend() int {
	if d.seeks() {
		return largestAppend
	}
	return max(transferBytes*d.scale(), fastAppend)
}

// maxFrame bounds the memory of uncommitted entries. A further append commits them first.
func (d device) maxFrame() int { return fastFrame * max(d.scale()/2, 1) }

// producerBytes is the part of a frame that producers may fill. The rest is for replication.
func (d device) producerBytes() int { return max(d.maxFrame()/4, fastFrame) }

// stepBytes and stepSegments bound one step of writeback, which a commit may have to wait for.
func (d device) stepBytes() int    { return fastStep * d.scale() }
func (d device) stepSegments() int { return min(d.scale(), 8) }

// suffersFromWriteback reports whether commits would wait for long if the kernel wrote back that many segments.
// Under a heavy load each has up to a step to write, which takes several seeks' time.
func (d device) suffersFromWriteback(segments int, heavyLoad bool) bool {
	perSegment := min(d.latency, maxScale*fastLatency)
	if heavyLoad {
		perSegment *= 4
	}
	return d.slow() && time.Duration(segments)*perSegment >= 200*time.Millisecond
}

// maxFile bounds a journal file, and thus the replay after a crash.
func (d device) maxFile() int64 {
	if d.slow() {
		return 512 << 20
	}
	return 256 << 20
}

// LargeWrite returns the bytes that take the disk about as long to write as to sync, or longer.
func (j *Journal) LargeWrite() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.tuner.device.stepBytes()
}
