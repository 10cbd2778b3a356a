package zkcompat

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
)

// keptOutput is the capacity of the largest output buffer that an idle connection keeps.
const keptOutput = 16 << 10

// outputBuffers has the larger buffers. Allocating one for each reply would cost more than sending it.
var outputBuffers memory.Buffers

// growOutput is slices.Grow for output. It may recycle b, so the caller must have the only reference.
func growOutput(b []byte, more int) []byte {
	size := len(b) + more
	if size <= cap(b) {
		return b
	}
	if size <= keptOutput || size > memory.MaxRecycled {
		return slices.Grow(b, more)
	}
	grown := append((*outputBuffers.Get(size))[:0], b...)
	releaseOutput(b)
	return grown
}

// releaseOutput recycles b if it is large, and otherwise returns it emptied. The caller must have the only
// reference.
func releaseOutput(b []byte) []byte {
	if cap(b) <= keptOutput {
		return b[:0]
	}
	outputBuffers.Put(new(b))
	return nil
}
