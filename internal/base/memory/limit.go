// Package memory divides a node's memory limit into pools and accounts for their use. The component
// that owns a pool decides what happens when it is full: wait, return less, evict or disconnect.
//
// Limit sizes each Pool. Semaphore accounts for a pool whose users can wait, and Quota for one
// whose users cannot; both are safe for concurrent use. Buffers and Arena recycle byte slices.
package memory

import (
	"os"
	"runtime/debug"
	"sync"
)

const mib = 1 << 20

// Limit is the memory of one node in bytes. Zero means unlimited: every pool has its maximum size.
type Limit int64

// MinLimit is the smallest limit that a node can stay within.
const MinLimit = 128 * mib

var systemLimit = sync.OnceValue(func() Limit { return detect(os.DirFS("/")) })

// Resolve returns the configured limit. For 0 it returns the process's cgroup limit or the
// machine's memory, whichever is lower.
func Resolve(configured int64) Limit {
	if configured > 0 {
		return Limit(configured)
	}
	return systemLimit()
}

// Runtime is the part of the limit that the Go runtime may use. The rest is for the executable,
// socket buffers and page cache.
func (l Limit) Runtime() int64 {
	n := int64(max(l, MinLimit))
	return n - n/8 - 32*mib
}

// ApplyToRuntime sets the Go memory limit, unless GOMEMLIMIT is set, and returns the value in effect.
func (l Limit) ApplyToRuntime() int64 {
	if l > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(l.Runtime())
	}
	return debug.SetMemoryLimit(-1)
}
