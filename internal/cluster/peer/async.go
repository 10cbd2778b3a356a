package peer

import (
	"context"
	"net"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
)

// Reply ends a call of an AsyncHandlerFunc. Any goroutine may call it, exactly once, and it never waits for the
// socket. The arena, which may be nil, holds the payload and is released once that is written.
type Reply = func(payload net.Buffers, arena *memory.Arena, err error)

// AsyncHandlerFunc starts to serve one call. It runs on the connection's reader, and must not wait. It must reply
// soon after ctx has ended. ctx and payload are those of a HandlerFunc.
type AsyncHandlerFunc func(ctx context.Context, peer Peer, payload []byte, reply Reply)

// HandleAsync is Handle for calls that wait without a goroutine.
func (c *Cluster) HandleAsync(method string, f AsyncHandlerFunc) {
	c.handle(method, handler{f: f.await, async: f, arena: true})
}

// await is f for a call that has a goroutine: one from this node, or from a process that has yet to be confirmed.
func (f AsyncHandlerFunc) await(ctx context.Context, peer Peer, payload []byte) (b net.Buffers, err error) {
	replied := make(chan struct{})
	f(ctx, peer, payload, func(result net.Buffers, arena *memory.Arena, failure error) {
		memory.ArenaFrom(ctx).Take(arena)
		b, err = result, failure
		close(replied)
	})
	<-replied
	return b, err
}

// startAsync starts an admitted call on the connection's reader.
func (s *serverConn) startAsync(ctx context.Context, h handler, peer Peer, f frame, payload []byte) {
	s.wg.Add(1)
	h.async(ctx, peer, payload, func(b net.Buffers, arena *memory.Arena, err error) {
		defer s.wg.Done()
		cancel := s.finish(f)
		defer cancel()
		s.conn.sendNow(replyFrame(f.call, b, arena, err))
	})
}
