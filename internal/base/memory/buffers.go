package memory

import (
	"math/bits"
	"sync"
)

// MaxRecycled is the capacity of the largest buffer that is reused.
const MaxRecycled = 1 << maxClass

const maxClass = 22

// Buffers recycles byte slices in power-of-two size classes. A buffer therefore occupies less than
// twice the size that its user asked and accounted for. The zero value is ready to use.
type Buffers struct{ classes [maxClass + 1]sync.Pool }

// Get returns a buffer with a capacity of at least n and arbitrary contents.
func (b *Buffers) Get(n int) *[]byte {
	if n > MaxRecycled {
		return new(make([]byte, n))
	}
	class := bits.Len(uint(max(n, 1) - 1))
	if buf, ok := b.classes[class].Get().(*[]byte); ok {
		return buf
	}
	return new(make([]byte, 1<<class))
}

// Put recycles a buffer that Get returned.
func (b *Buffers) Put(buf *[]byte) {
	if n := cap(*buf); n <= MaxRecycled {
		b.classes[bits.Len(uint(n))-1].Put(buf)
	}
}
