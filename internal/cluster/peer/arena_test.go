package peer

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
)

// A recycled buffer must not be reused while its reply is queued or held by the caller.
func TestRecycledRepliesStayIntact(t *testing.T) {
	const size = 200 << 10
	a, b := pair(t)
	b.HandleAsync("fill", func(_ context.Context, _ Peer, with []byte, reply Reply) {
		arena := new(memory.Arena)
		reply(net.Buffers{append(arena.Buffer(size)[:0], bytes.Repeat(with, size)...)}, arena, nil)
	})
	var callers sync.WaitGroup
	for caller := range byte(8) {
		callers.Go(func() {
			var arena memory.Arena
			ctx := memory.WithArena(testCtx(t), &arena)
			for range 10 {
				first, err1 := a.CallBulk(ctx, ToDirectory("b"), "fill", []byte{caller})
				second, err2 := a.CallBulk(ctx, ToDirectory("b"), "fill", []byte{^caller})
				if bytes.Count(first, []byte{caller}) != size || bytes.Count(second, []byte{^caller}) != size {
					t.Errorf("caller %d received foreign bytes (errors: %v, %v)", caller, err1, err2)
					return
				}
				arena.Release()
			}
		})
	}
	callers.Wait()
}
