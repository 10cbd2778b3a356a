package zkcompat

import "runtime"

// growStack gives a new goroutine the stack that a request needs. The runtime would otherwise grow it in the middle
// of the request, where it has many frames to move. That took an eighth of the CPU time of a small read.
//
//go:noinline
func growStack() {
	var frame [12 << 10]byte // the stack becomes 16 KiB, the largest size that the runtime caches
	runtime.KeepAlive(&frame)
}
