package vfs

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// DiskStall is a disk operation that has not returned yet.
type DiskStall struct {
	Op, Path string
	For      time.Duration
}

// FailedRead is a read that has returned EIO.
type FailedRead struct {
	Position int64 // of the first byte that it did not return
	Err      error
}

// Tracker holds the running operations of one file system. It is safe for concurrent use.
type Tracker struct {
	start  time.Time
	shards [16]shard // so that concurrent reads rarely share a lock

	failedRead atomic.Pointer[FailedRead]
}

var osTracker = &Tracker{start: time.Now()}

// Tracked returns fsys with a Tracker of its own, unless it has one, as OS does.
func Tracked(fsys FS) FS {
	if _, ok := fsys.(trackedFS); ok {
		return fsys
	}
	return trackedFS{fsys, &Tracker{start: time.Now()}}
}

// Untracked undoes Tracked. For OS it also omits the faults of chaos builds, which imitate a local disk.
func Untracked(fsys FS) FS {
	switch t, ok := fsys.(trackedFS); {
	case !ok:
		return fsys
	case t.Tracker == osTracker:
		return osFS{}
	default:
		return t.inner
	}
}

// TrackerOf returns the Tracker of a result of Tracked. For any other fsys, it returns that of OS.
func TrackerOf(fsys FS) *Tracker {
	if t, ok := fsys.(trackedFS); ok {
		return t.Tracker
	}
	return osTracker
}

// Track tracks an operation on a descriptor from Duplicate, which only OS provides.
func Track(op, path string) Pending { return osTracker.Track(op, path) }

type shard struct {
	mu    sync.Mutex
	slots []operation
	free  []int
}

type operation struct {
	op, path string // op is empty in a free slot
	began    time.Duration
}

// Pending is a tracked operation.
type Pending struct {
	shard *shard
	slot  int
}

// Track makes an operation visible to DiskStalls until Done is called.
func (t *Tracker) Track(op, path string) Pending {
	s, o := &t.shards[rand.N(len(t.shards))], operation{op, path, time.Since(t.start)}
	s.mu.Lock()
	defer s.mu.Unlock()
	if last := len(s.free) - 1; last >= 0 {
		slot := s.free[last]
		s.free, s.slots[slot] = s.free[:last], o
		return Pending{s, slot}
	}
	s.slots = append(s.slots, o)
	return Pending{s, len(s.slots) - 1}
}

// Done ends the operation. Call it once.
func (p Pending) Done() {
	p.shard.mu.Lock()
	defer p.shard.mu.Unlock()
	p.shard.slots[p.slot] = operation{}
	p.shard.free = append(p.shard.free, p.slot)
}

// TakeFailedRead returns the latest FailedRead since the previous call, or nil. It includes the errors that
// a reader has overcome, for example by rebuilding an index.
func (t *Tracker) TakeFailedRead() *FailedRead { return t.failedRead.Swap(nil) }

// DiskStalls lists the operations that have been running for longer than limit, oldest first. It never
// touches a disk. Time during which the process was suspended counts, so confirm a stall with a
// second call.
func (t *Tracker) DiskStalls(limit time.Duration) (stalls []DiskStall) {
	now := time.Since(t.start)
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		for _, o := range s.slots {
			if o.op != "" && now-o.began > limit {
				stalls = append(stalls, DiskStall{o.op, o.path, now - o.began})
			}
		}
		s.mu.Unlock()
	}
	slices.SortFunc(stalls, func(a, b DiskStall) int { return cmp.Compare(b.For, a.For) })
	return stalls
}
