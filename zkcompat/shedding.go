package zkcompat

import (
	"context"
	"fmt"
	"time"
)

// Load shedding. Backpressure bounds the memory of each connection, but not the sum over all of them.
// When unsent output or pending requests exceed their server-wide limit, the connections that hold the
// most are closed. Their sessions survive, and their clients may reconnect.

// evictSlowClients disconnects blocked clients whenever total unsent output exceeds MaxUnsent.
func (s *Server) evictSlowClients(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.outputFull:
		}
		for s.unsent.Load() > int64(s.cfg.MaxUnsent) {
			s.shedOutput()
			if s.closeSlowest(s.cfg.MaxUnsent, blockedClientsOnly) {
				continue
			}
			select {
			case <-ctx.Done():
				return
			case <-time.After(blockedAfter / 10):
			}
		}
	}
}

// shedOutput enforces a hard limit of four times MaxUnsent, even if no client is blocked.
func (s *Server) shedOutput() {
	for s.closeSlowest(4*s.cfg.MaxUnsent, anyClient) {
	}
}

// blockedAfter is how long a write must make no progress before its client counts as blocked.
const blockedAfter = time.Second

// evictionScope says which clients may be disconnected to free response memory.
type evictionScope int

const (
	blockedClientsOnly evictionScope = iota
	anyClient
)

// closeSlowest disconnects the blocked client with the most unsent output, if the total exceeds
// beyond. With anyClient, it falls back to clients that are not blocked.
func (s *Server) closeSlowest(beyond int, scope evictionScope) (closed bool) {
	if s.unsent.Load() <= int64(beyond) {
		return false
	}
	var slowest *conn
	most, now := 0, s.cfg.Clock.Boot()
	findSlowest := func(among evictionScope) {
		s.eachConn(func(c *conn) {
			c.mu.Lock()
			defer c.mu.Unlock()
			blocked := c.out.writing && now-c.out.lastProgress >= blockedAfter
			if c.out.unsent > most && (among == anyClient || blocked) {
				slowest, most = c, c.out.unsent
			}
		})
	}
	findSlowest(blockedClientsOnly)
	if slowest == nil && scope == anyClient {
		findSlowest(anyClient)
	}
	if slowest == nil || s.unsent.Load() <= int64(beyond) { // the real offender may have closed during the scan
		return false
	}
	slowest.kill(fmt.Sprintf("response memory exhausted: this client has %d unread bytes of responses and watch events", most))
	return true
}

// shedRequests closes connections until pending requests fit in MaxPending. It ranks them by bytes
// times waiting time, which spares both a fresh large request and a small one that the group
// coordinator holds.
func (s *Server) shedRequests() {
	for s.pending.Load() > int64(s.cfg.MaxPending) {
		var heaviest *conn
		most, now := 0.0, s.cfg.Clock.Boot()
		s.eachConn(func(c *conn) {
			c.mu.Lock()
			defer c.mu.Unlock()
			waited := time.Millisecond
			if len(c.queue.requests) > 0 {
				waited = max(waited, now-c.queue.requests[0].received)
			}
			if weight := float64(c.queue.pending) * waited.Seconds(); weight > most {
				heaviest, most = c, weight
			}
		})
		if heaviest == nil || s.pending.Load() <= int64(s.cfg.MaxPending) { // as in closeSlowest
			return
		}
		heaviest.kill("request memory exhausted: this client has the largest backlog")
	}
}
