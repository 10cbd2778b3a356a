package zkcompat

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// In read-only mode, a node without a Raft leader serves possibly stale reads to clients that opt
// in. Their sessions are not replicated, own no znodes, and end with the connection.

// firstReadOnlySession is above all ids that the metadata gives out.
const firstReadOnlySession = 0x7f << 56

// readOnly reports whether the server is in read-only mode.
func (s *Server) readOnly() bool {
	return s.cfg.ReadOnly && (s.cfg.Alone || s.cfg.Clock.Boot()-time.Duration(s.lastAckedReport.Load()) > s.cfg.MinTimeout/2)
}

// beginReadOnly completes a read-only handshake. It does not resume regular sessions: one may have
// expired, and its client would believe that it still holds its locks.
func (c *conn) beginReadOnly(req *jute.ConnectRequest) error {
	session := req.SessionID
	if session == 0 {
		session = firstReadOnlySession | rand.Int64()
	} else if session < firstReadOnlySession {
		return errors.New("cannot resume a session without a quorum; only new read-only sessions are accepted")
	}
	c.mu.Lock() // monitoring reads these fields concurrently
	c.caller.Session, c.timeout, c.readOnly = id.SessionID(session), c.s.clamp(req.TimeoutMs), true
	c.mu.Unlock()
	c.lastSeen.Store(int64(c.s.cfg.Clock.Boot()))
	resp := jute.ConnectResponse{
		TimeoutMs:   int32(c.timeout.Milliseconds()),
		SessionID:   session,
		Password:    make([]byte, 16),
		HasReadOnly: true,
		ReadOnly:    true,
	}
	c.out.event(frame(resp.Append))
	c.wg.Go(c.expireReadOnly)
	return nil
}

// expireReadOnly closes the connection when the session times out or the quorum returns.
func (c *conn) expireReadOnly() {
	beat := clock.NewBeat(c.s.cfg.Clock, c.s.cfg.MinTimeout/4)
	defer beat.Stop()
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-beat.C:
			beat.Next()
		}
		switch {
		case !c.s.readOnly():
			c.kill("read-only session closed because the quorum is restored")
		case c.s.cfg.Clock.Boot()-time.Duration(c.lastSeen.Load()) > c.timeout:
			c.kill("read-only session expired")
		}
	}
}

func needsQuorum(op jute.Op) bool {
	switch accesses[op] {
	case ztree.Create, ztree.Delete, ztree.SetData, ztree.SetACL:
		return true
	}
	return op == jute.OpMulti || op == jute.OpSync || op == jute.OpReconfig
}
