package memory

import (
	"context"
)

// minArenaBuffer is the size below which recycling a buffer costs more than allocating it.
const minArenaBuffer = 4 << 10

var arenaBuffers Buffers

// Arena hands out recycled buffers that are released together. It is not safe for concurrent use.
// The zero value is ready, a nil Arena allocates, and the buffers of one that is never released are
// garbage collected.
type Arena struct{ held []*[]byte }

// Buffer returns n bytes with arbitrary contents, valid until Release.
func (a *Arena) Buffer(n int) []byte {
	if a == nil || n < minArenaBuffer {
		return make([]byte, n)
	}
	b := arenaBuffers.Get(n)
	a.held = append(a.held, b)
	return (*b)[:n:n]
}

// Take moves the buffers of another arena, which may be nil, into a.
func (a *Arena) Take(from *Arena) {
	if a != nil && from != nil {
		a.held, from.held = append(a.held, from.held...), nil
	}
}

// Release recycles all buffers. The arena can be used again.
func (a *Arena) Release() {
	for _, b := range a.held {
		arenaBuffers.Put(b)
	}
	clear(a.held)
	a.held = a.held[:0]
}

type arenaKey struct{}

// WithArena lets the function that receives the context return its result in buffers of a.
func WithArena(ctx context.Context, a *Arena) context.Context {
	return context.WithValue(ctx, arenaKey{}, a)
}

// ArenaFrom returns the arena of a context, or nil.
func ArenaFrom(ctx context.Context) *Arena {
	a, _ := ctx.Value(arenaKey{}).(*Arena)
	return a
}
