package zkcompat

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// A ZooKeeper-based consumer keeps its registration and its partitions for as long as its session lives, without
// another request that could be denied. This file therefore ends such a session once Kafka's ACLs no longer
// authorize it.

// revocationCheck has what Server.revokeSessions needs to check one connection. The connection's requests update it
// concurrently, without a lock.
type revocationCheck struct {
	c *conn

	sentRequest atomic.Bool                 // the client has sent a request other than authentication
	checkedACLs atomic.Uint64               // version of Kafka's ACLs at the last check, plus 1; 0: check again
	activeWrite atomic.Pointer[ztree.Write] // in progress; the group coordinator may hold it for seconds
}

// revokeInterval is how often sessions are checked against changed Kafka ACLs.
const revokeInterval = time.Second

// revokeSessions closes sessions that hold a consumer registration or partition claim for which
// they are no longer authorized. It runs until ctx ends.
func (s *Server) revokeSessions(ctx context.Context) {
	if s.cfg.Authorizer == nil {
		return
	}
	s.every(ctx, revokeInterval, func() {
		s.treeMu.RLock()
		t, due := s.tree, []*conn(nil)
		// lists identifies the current Kafka ACLs. It is never 0, which in checkedACLs forces a check.
		lists := uint64(t.State().ACLs()) + 1
		for _, c := range s.bySession {
			if c.revocation.checkedACLs.Load() != lists && c.revocation.authSettled() {
				due = append(due, c)
			}
		}
		s.treeMu.RUnlock()
		s.unauthorized.forgetEnded(t)
		for _, c := range due {
			c.revocation.checkedACLs.Store(lists)
			t = s.published() // closing the previous session took time
			if path := c.revocation.unauthorizedPath(t); path != "" && !s.endSession(ctx, c, path) {
				c.revocation.checkedACLs.Store(0)
			}
		}
	})
}

// authSettled reports whether the client has had its chance to authenticate. Clients do so before
// any other request.
func (rc *revocationCheck) authSettled() bool {
	c := rc.c
	return rc.sentRequest.Load() || c.s.cfg.Clock.Boot()-c.attached > c.s.cfg.HandshakeTimeout
}

// unauthorizedPath returns a Kafka path that the client owns as an ephemeral znode, or is waiting
// to write, without being authorized for it in t. It returns "" if there is none.
func (rc *revocationCheck) unauthorizedPath(t ztree.Tree) string {
	c := rc.c
	if w := rc.activeWrite.Load(); w != nil && ztree.Kafkas(w.Path) && !c.perms.may(t, accessOf(w), w.ACLPath()) {
		return w.Path
	}
	for _, path := range t.State().Ephemerals(c.caller.Session) {
		if ztree.Kafkas(path) && !c.perms.may(t, ztree.Create, path) {
			return path
		}
	}
	return ""
}

// endSession closes c's session, which is not authorized for path. It returns false if that must be retried.
func (s *Server) endSession(ctx context.Context, c *conn, path string) bool {
	ctx, cancel := s.commitContext(ctx)
	defer cancel()
	k, args := logKey{host: hostOf(c.nc), why: "taken back"}, []any{
		"principal", c.perms.who.Load().Principal, "remote", c.nc.RemoteAddr(), "session", c.sessionName(),
		"path", clip(path),
	}
	res, err := s.cfg.Backend.CloseSession(ctx, c.caller)
	if err == nil && res.Code == jute.SessionMoved {
		return true // the new connection gets its own check
	}
	if err != nil {
		s.logLimited(slog.LevelWarn, k,
			"failed to close the session of a client that is no longer authorized for its ephemeral znodes; retrying",
			append(args, "error", err)...)
		return false
	}
	s.logLimited(slog.LevelWarn, k, "closed the session of a client that is no longer authorized for its ephemeral znodes", args...)
	return true
}

// maxUnauthorizedConns is how many consecutive connections of a session may end unauthorized before
// this node stops resuming it. A single one may just have broken before authenticating.
const maxUnauthorizedConns = 3

// unauthorizedConns counts those connections per session. Connecting renews a session, so a client
// could otherwise keep its claims by always reconnecting before revokeSessions checks it.
type unauthorizedConns struct {
	mu sync.Mutex
	of map[id.SessionID]int
}

// authorizeOnClose updates the session's count when a connection ends.
func (s *Server) authorizeOnClose(c *conn) {
	if s.cfg.Authorizer == nil || c.caller.Session == 0 {
		return
	}
	escaped := c.revocation.unauthorizedPath(s.published()) != ""
	s.unauthorized.mu.Lock()
	defer s.unauthorized.mu.Unlock()
	if escaped {
		s.unauthorized.of[c.caller.Session]++
	} else {
		delete(s.unauthorized.of, c.caller.Session)
	}
}

func (e *unauthorizedConns) tooMany(session id.SessionID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.of[session] >= maxUnauthorizedConns
}

// forgetEnded drops the counts of sessions that are not in t.
func (e *unauthorizedConns) forgetEnded(t ztree.Tree) {
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.of, func(session id.SessionID, _ int) bool {
		_, lives := t.Session(session)
		return !lives
	})
}
