package zkcompat

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

type request struct {
	jute.RequestHeader
	body     []byte
	received time.Duration // boot time
}

// size estimates the memory of a queued request in bytes.
func (r *request) size() int { return len(r.body) + 100 }

// requestQueue holds a connection's requests until they have been answered, executes them in order, and accounts
// for their memory. conn.mu guards its fields.
//
// At most one drain runs at a time. A request stays queued while it executes. A closed connection counts
// nothing in Server.pending.
type requestQueue struct {
	c *conn

	requests []request
	bytes    int  // of requests
	borrowed int  // share of Server.borrowed
	pending  int  // share of Server.pending: bytes, plus a request waiting to be queued
	draining bool // drain is running
}

// enqueue adds a request, waiting while the queue is full.
func (q *requestQueue) enqueue(r request) {
	c := q.c
	c.mu.Lock()
	q.addPendingLocked(r.size())
	c.mu.Unlock()
	// Above the server-wide limit on pending requests, this closes the connections with the largest backlog, which
	// may include c. shedOutput, in drain, does the same for unsent output.
	c.s.shedRequests()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pauseLocked(func() bool { return len(q.requests) > 0 && !q.borrowLocked(q.bytes+r.size()) })
	if c.closed || c.finishing {
		q.addPendingLocked(-r.size())
		return
	}
	q.requests = append(q.requests, r)
	q.bytes += r.size()
	if !q.draining {
		q.draining = true
		c.wg.Go(q.drain)
	}
}

// addPendingLocked adjusts the bytes of pending requests. A closed connection counts none.
func (q *requestQueue) addPendingLocked(more int) {
	if !q.c.closed {
		q.pending += more
		q.c.s.pending.Add(int64(more))
	}
}

// borrowLocked resizes the connection's share of the read-ahead pool to fit a queue of the given
// size, and reports whether it could. Reading ahead matters because requests left in the socket
// would later renew the session of a client that has since frozen. One connection may take at most
// half of the pool.
func (q *requestQueue) borrowLocked(bytes int) bool {
	c := q.c
	more := int64(max(bytes-c.s.cfg.MaxQueuedBytes, 0) - q.borrowed)
	if more == 0 {
		return true
	}
	if q.borrowed+int(more) > c.s.cfg.MaxBorrowed/2 {
		return false
	}
	if c.s.borrowed.Add(more) > int64(c.s.cfg.MaxBorrowed) && more > 0 {
		c.s.borrowed.Add(-more)
		return false
	}
	q.borrowed += int(more)
	return true
}

// drain executes requests in order until the queue is empty. Closing the connection cancels a
// blocked request.
func (q *requestQueue) drain() {
	c := q.c
	growStack()
	for {
		c.mu.Lock()
		for !c.closed && c.out.unsent > c.s.cfg.MaxOutput {
			c.cond.Wait()
		}
		if c.closed || c.finishing || len(q.requests) == 0 || c.ctx.Err() != nil {
			q.draining = false
			q.requests = nil
			c.mu.Unlock()
			return
		}
		r := q.requests[0]
		c.closingSession = r.Op == jute.OpClose
		c.mu.Unlock()

		// Consecutive writes at the head of the queue can share one command. done counts those that did.
		done := c.writer.executePipelined()
		if done == 0 {
			c.execute(r)
			done = 1
		}
		c.s.shedOutput()
		c.reader.releaseLarge()
		q.dequeue(done)
	}
}

// dequeue removes the first n requests, which have been answered.
func (q *requestQueue) dequeue(n int) {
	c := q.c
	boot, now := c.s.cfg.Clock.Boot(), c.s.cfg.Clock.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		n = 1 // conn.end has cleared the others
	}
	for i := range n {
		r := &q.requests[i]
		c.traffic.done(r, boot-r.received, now)
		q.bytes -= r.size()
		q.addPendingLocked(-r.size())
	}
	clear(q.requests[:n])
	q.requests = q.requests[n:]
	if q.borrowed > 0 {
		q.borrowLocked(q.bytes)
	}
	if c.readPaused { // while reading is paused, progress of the queue renews the session
		c.lastSeen.Store(int64(boot))
	}
	c.cond.Broadcast()
}

// writeAt returns the request at position i of the queue, if it is a write.
func (q *requestQueue) writeAt(i int) (request, bool) {
	c := q.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || i >= len(q.requests) {
		return request{}, false
	}
	switch r := q.requests[i]; r.Op {
	case jute.OpCreate, jute.OpCreate2, jute.OpContainer, jute.OpCreateTTL, jute.OpDelete, jute.OpSetData, jute.OpSetACL:
		return r, true
	case jute.OpMulti:
		return r, len(r.body) <= bulkBytes
	}
	return request{}, false
}
