package zkcompat

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// handshake handles the connect request. ok means that a session is attached; an error or !ok ends
// the connection.
//
// A missing session gets timeout 0, ID 0 and a zero password, the only response that clients take
// as expiry (ZooKeeperServer.finishSessionInit). If the session's state is unknown (no leader, or
// this node lags the client), the connection closes without a response, so that the client retries
// the session on another node.
func (c *conn) handshake(body []byte) (ok bool, err error) {
	var req jute.ConnectRequest
	if err := req.Decode(body); err != nil {
		return false, fmt.Errorf("malformed connect request of %d bytes: %w", len(body), err)
	}
	if err := c.catchUp(req.LastZxidSeen); err != nil {
		return false, err
	}
	if req.ReadOnly && c.s.readOnly() {
		return true, c.beginReadOnly(&req)
	}
	ctx, cancel := c.s.commitContext(c.ctx)
	defer cancel()
	c.attached = c.s.cfg.Clock.Boot()
	session, err := c.attach(ctx, &req)
	if err == nil {
		err = c.s.awaitIndex(ctx, session.Index)
	}
	switch {
	case errors.Is(err, ErrSessionGone):
		c.s.logLimited(slog.LevelInfo, logKey{host: hostOf(c.nc), why: "gone"},
			"client reconnected with an expired or unknown session",
			"remote", c.nc.RemoteAddr(),
			"session", fmt.Sprintf("0x%x", uint64(req.SessionID)))
		c.refuse(&req)
		return false, nil
	case err != nil:
		return false, fmt.Errorf("cannot establish the session: %w", err)
	}
	c.mu.Lock() // monitoring reads these fields concurrently
	c.caller, c.timeout = session.Caller, session.Timeout
	c.lease = lease.NewSession(c.timeout, c.attached)
	c.mu.Unlock()
	c.lastSeen.Store(int64(c.s.cfg.Clock.Boot()))
	resp := jute.ConnectResponse{TimeoutMs: int32(session.Timeout.Milliseconds()), SessionID: int64(session.Session),
		Password: session.Password, HasReadOnly: req.HasReadOnly}
	if !c.s.bind(c, func() { c.out.event(frame(resp.Append)) }) {
		return false, errors.New("session expired or moved during the handshake")
	}
	c.s.stats.started.Add(1)
	return true, nil
}

// slowCommitFactor is how many times ConnectTimeout a commit may take on slow disks.
const slowCommitFactor = 4

// commitContext bounds the wait for a change of a session. It ends after ConnectTimeout if this node is cut off
// from the Raft leader, so that the client can try another node. If the leader responds, the commit is only slow,
// and would be as slow elsewhere.
func (s *Server) commitContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, slowCommitFactor*s.cfg.ConnectTimeout)
	halfway := s.cfg.Clock.Boot() + s.cfg.ConnectTimeout/2
	check := time.AfterFunc(s.cfg.ConnectTimeout, func() {
		// The leader has acknowledged no touch report that was sent in the second half of the wait.
		if time.Duration(s.lastAckedReport.Load()) < halfway {
			cancel()
		}
	})
	return ctx, func() {
		check.Stop()
		cancel()
	}
}

// catchUp waits up to AheadWait for this node to reach the client's last seen zxid. It then makes the
// published zxid the lowest that the connection's replies may carry.
func (c *conn) catchUp(zxid int64) error {
	ctx, cancel := context.WithTimeout(c.ctx, c.s.cfg.AheadWait)
	defer cancel()
	if err := c.s.await(ctx, func(t ztree.Tree) bool { return int64(t.Zxid()) >= zxid }); err != nil {
		return fmt.Errorf("client has seen zxid 0x%x, which is ahead of this node; it must try another server", zxid)
	}
	current := c.s.published().Zxid()
	c.mu.Lock()
	c.out.zxid = current
	c.mu.Unlock()
	return nil
}

func (c *conn) attach(ctx context.Context, req *jute.ConnectRequest) (Session, error) {
	host := hostOf(c.nc)
	timeout := c.s.clamp(req.TimeoutMs)
	if req.SessionID == 0 {
		return c.s.cfg.Backend.OpenSession(ctx, timeout, host)
	}
	if c.s.unauthorized.tooMany(id.SessionID(req.SessionID)) {
		return Session{}, fmt.Errorf("not renewing session 0x%x: its last %d connections were not authorized for its ephemeral znodes",
			uint64(req.SessionID), maxUnauthorizedConns)
	}
	return c.s.cfg.Backend.AttachSession(ctx, id.SessionID(req.SessionID), req.Password, timeout, host)
}

// refuse sends the session-expired response and closes the connection.
func (c *conn) refuse(req *jute.ConnectRequest) {
	resp := jute.ConnectResponse{Password: make([]byte, 16), HasReadOnly: req.HasReadOnly}
	c.out.sendAndClose(frame(resp.Append))
}

func frame(body func([]byte) []byte) []byte {
	b, start := jute.BeginFrame(nil)
	return jute.EndFrame(body(b), start)
}
