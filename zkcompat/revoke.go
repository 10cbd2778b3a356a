package zkcompat

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// takeBackEvery is how soon a member without the right to its group or its partitions is none.
const revokeInterval = time.Second

// takeBack ends the sessions of clients that hold a registration or a partition which they may not have any more.
func (s *Server) revokeSessions(ctx context.Context) {
	if s.cfg.Authorizer == nil {
		return
	}
	s.every(ctx, revokeInterval, func() {
		s.gate.RLock()
		t, due := s.tree, []*conn(nil)
		lists := uint64(t.State().ACLs()) + 1
		for _, c := range s.bySession {
			if c.checkedACLs.Load() != lists && c.authSettled() {
				due = append(due, c)
			}
		}
		s.gate.RUnlock()
		s.unauthorized.forgetEnded(t)
		for _, c := range due {
			c.checkedACLs.Store(lists)
			t = s.published() // to end a session takes time
			if path := c.unauthorizedPath(t); path != "" && !s.endSession(ctx, c, path) {
				c.checkedACLs.Store(0)
			}
		}
	})
}

// introduced says whether the client has said who it is, if it ever will: it logs in before it asks for anything else.
func (c *conn) authSettled() bool {
	return c.sentRequest.Load() || c.s.cfg.Clock.Boot()-c.attached > c.s.cfg.HandshakeTimeout
}

// holdsWithoutRight is an ephemeral node of Kafka's that the client might not make now, or one that it still waits to write.
func (c *conn) unauthorizedPath(t Tree) string {
	if w := c.activeWrite.Load(); w != nil && ztree.Kafkas(w.Path) && !c.may(t, w.access(), w.aclPath()) {
		return w.Path
	}
	for _, path := range t.State().Ephemerals(c.caller.Session) {
		if ztree.Kafkas(path) && !c.may(t, ztree.Create, path) {
			return path
		}
	}
	return ""
}

func (s *Server) endSession(ctx context.Context, c *conn, path string) bool {
	ctx, cancel := s.commitContext(ctx)
	defer cancel()
	k, args := logKey{host: hostOf(c.nc), why: "taken back"}, []any{"principal", c.who.Load().Principal, "remote", c.nc.RemoteAddr(), "session", c.sessionName(), "path", clip(path)}
	res, err := s.cfg.Backend.CloseSession(ctx, c.caller)
	if err == nil && res.Code == jute.SessionMoved {
		return true // its next connection is judged
	}
	if err != nil {
		s.logLimited(slog.LevelWarn, k, "failed to close the session of a client that is no longer authorized for its ephemeral znodes; retrying", append(args, "error", err)...)
		return false
	}
	s.logLimited(slog.LevelWarn, k, "closed the session of a client that is no longer authorized for its ephemeral znodes", args...)
	return true
}

// mostEscapes is after how many connections in a row this node takes a session no more, if each ended without the right to what the session holds.
// One proves nothing: it may have broken before its login.
const maxUnauthorizedConns = 3

// escapes counts them. To connect renews a session, so a client could keep it without ever staying until it is judged.
type unauthorizedConns struct {
	mu sync.Mutex
	of map[id.SessionID]int
}

// judgeParting looks at a client whose connection has ended.
func (s *Server) authorizeOnClose(c *conn) {
	if s.cfg.Authorizer == nil || c.caller.Session == 0 {
		return
	}
	escaped := c.unauthorizedPath(s.published()) != ""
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

// forgetEnded keeps the sessions of t.
func (e *unauthorizedConns) forgetEnded(t Tree) {
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.of, func(session id.SessionID, _ int) bool {
		_, lives := t.Session(session)
		return !lives
	})
}
