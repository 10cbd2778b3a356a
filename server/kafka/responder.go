package kafka

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/watchdog"
)

// A connection's requests are answered in order, by whoever holds responder.mu. That is usually its writer, which
// may wait for a request and for the socket.
//
// A Produce request with acks=all is deferred instead: the writer sleeps, and the goroutine that learns of the last
// acknowledgement sends the response, in Resume. That goroutine serves other clients too, so it wakes the writer
// for anything that may wait. A request that is still unanswered after handOverAfter goes to the writer too, which
// applies its timeout.

// handOverAfter is how long a deferred request has no goroutine, and how long a reader may sync before another
// one reads in its place.
const handOverAfter = 20 * time.Millisecond

// responder is the state of a connection's responses.
type responder struct {
	ctx        context.Context // of the connection
	due        chan struct{}   // wakes the writer
	unanswered atomic.Int32    // requests that were queued, and have no response yet

	// mu guards oldest, and the fields of conn that belong to the responder. The writer keeps it when it stops.
	mu     sync.Mutex
	oldest queuedRequest // taken from conn.queue and not yet answered; its call is nil if there is none
}

// queuedRequest is a request queued from the reader to the responder.
type queuedRequest struct {
	call       *call
	completion completion
	bytes      int64           // of its frame, as counted in conn.backlog
	deferral   *watchdog.Watch // nil unless the request was deferred
}

// isDeferred reports whether the request needs nobody's attention until the connection is resumed or woken.
func (queued *queuedRequest) isDeferred() bool {
	return queued.deferral != nil && !queued.deferral.Expired() && !queued.completion.ready()
}

// enqueue queues a request for its response, and waits until another one may be read.
func (c *conn) enqueue(ctx context.Context, queued queuedRequest) error {
	isDeferred := queued.completion.whenReady != nil && queued.completion.whenReady(c)
	if isDeferred {
		queued.deferral = c.srv.watchdog.Watch(c.Wake)
	}
	c.responder.unanswered.Add(1)
	if len(c.queue) == cap(c.queue) {
		c.Wake() // the writer takes the oldest request out
	}
	select {
	case c.queue <- queued:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if !queued.isDeferred() {
		c.Wake()
	}
	return c.backlog.AwaitLight(ctx)
}

// loadOldest takes the next request from the queue, unless the responder has one. It returns false once the reader
// has stopped and every request is answered.
func (c *conn) loadOldest() (open bool) {
	if c.responder.oldest.call != nil {
		return true
	}
	select {
	case c.responder.oldest, open = <-c.queue:
		return open
	default:
		return true
	}
}

// Wake implements partition.Resumer.
func (c *conn) Wake() {
	select {
	case c.responder.due <- struct{}{}:
	default:
	}
}

// Resume implements partition.Resumer. It responds to the deferred requests that are ready.
func (c *conn) Resume() {
	locked := c.responder.mu.TryLock()
	if !locked {
		c.Wake()
		return
	}
	needsWriter := c.answerDeferred()
	flushed := c.tryFlush()
	c.responder.mu.Unlock()
	if needsWriter || !flushed {
		c.Wake()
	}
}

// answerDeferred queues responses for as long as that needs no wait, and reports whether the writer must continue.
func (c *conn) answerDeferred() (needsWriter bool) {
	for c.loadOldest() {
		queued := &c.responder.oldest
		switch {
		case queued.call == nil || queued.isDeferred():
			return false
		case queued.deferral == nil || !queued.completion.ready():
			return true
		}
		if usable := c.answerOldest(); !usable {
			return true
		}
	}
	return true
}

// write is the writer's loop. It ends when there are no more requests or the connection breaks.
func (c *conn) write() {
	defer c.out.Drop()
	defer c.phases.dropUnsent()
	watch := loginWatch{c: c}
	watch.await(1) // the first authentication is timed from the start of the connection
	c.responder.mu.Lock()
	for c.answerQueued(&watch) {
		c.responder.mu.Unlock()
		loginMissed := false
		select {
		case <-c.responder.due:
		case <-watch.due:
			loginMissed = watch.missed()
		}
		c.responder.mu.Lock()
		if loginMissed {
			return
		}
	}
}

// answerQueued answers requests until none is left or the oldest is deferred. Responses that are ready together
// are written together. It returns false when the connection must close.
func (c *conn) answerQueued(watch *loginWatch) bool {
	for c.loadOldest() {
		queued := c.responder.oldest
		if queued.call == nil || queued.isDeferred() {
			return c.flush()
		}
		// Finished responses must not wait behind a request that may block, such as a long poll.
		mayBlock := queued.completion.ready == nil || !queued.completion.ready()
		if mayBlock || c.out.Size() >= flushAt {
			if !c.flush() {
				return false
			}
		}
		if usable := c.answerOldest(); !usable {
			return false
		}
		watch.await(queued.call.beginsLogin)
		if queued.call.closeReason != "" {
			c.flush()
			if queued.call.api.key != saslAuthenticateKey { // see logRefusal
				c.logClosed("hung up", queued.call.closeReason, queued.call.clientID, queued.call.api.key, queued.call.version)
			}
			return false
		}
	}
	if c.flush() && c.login.Expired() { // some clients drop responses that arrive together with the EOF
		c.srv.delayAuthFailure(c.responder.ctx)
	}
	return false
}

// answerOldest runs the completion of the oldest request, and queues its response. It returns false if the connection
// has ended meanwhile.
func (c *conn) answerOldest() (usable bool) {
	ctx, queued := c.responder.ctx, c.responder.oldest
	c.responder.oldest = queuedRequest{}
	if queued.deferral != nil {
		queued.deferral.Stop()
	}
	// The completion is skipped if the client leaves during the wait for response memory, or its SASL session
	// has expired.
	var resp kmsg.Response
	if queued.call.reserveResponse(ctx) && !queued.call.closeIfLoginExpired() {
		done := queued.call.working()
		resp = queued.completion.run(countWaits(ctx, queued.call))
		queued.call.restoreGroupIDs(resp)
		done()
		c.charge(queued.call, resp)
	}
	if queued.call.closeReason == "" { // when closing, a Produce blocked in awaitBacklog must not be appended
		c.backlog.Done(queued.bytes, queued.call.weight)
	}
	c.responder.unanswered.Add(-1)
	if ctx.Err() != nil {
		c.respond(queued.call, nil)
		return false
	}
	c.respond(queued.call, resp)
	if queued.call.api.key != apiVersionsKey {
		c.answered.Store(true)
	}
	c.observe(queued.call, resp, time.Since(queued.call.arrived))
	return true
}
