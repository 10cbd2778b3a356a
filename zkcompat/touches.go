package zkcompat

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
)

// Only the Raft leader expires sessions, so each node reports to it which sessions it has heard from.
// As in ZooKeeper, such a sign of life is called a touch. A client takes any response as proof that its
// session is alive. While reports go unacknowledged, a node therefore first holds its responses back
// (output.awaitLeaderLocked), and then closes its connections (closeOnLeaderLoss).
//
// A session's lease (lease.Session) is the time before which the leader cannot expire it. Each acknowledged report
// of the session extends that, and a ping gets its reply only if the lease lasts until the next ping.

// TouchReport lists the sessions active on this node since the last acknowledged report. The caller
// sends it to the Raft leader and, once that responds, passes it to AckTouches.
type TouchReport struct {
	At       time.Duration // boot time before the sessions were collected
	Sessions []id.SessionID
	Earlier  map[id.SessionID]time.Duration // sessions with older activity, by age at At; not in Sessions
	conns    []*conn                        // connections of the reported sessions
}

func (r *TouchReport) add(session id.SessionID, lastSeen time.Duration) {
	age := r.At - lastSeen
	if age <= lease.AnswersFor {
		r.Sessions = append(r.Sessions, session)
		return
	}
	if r.Earlier == nil {
		r.Earlier = map[id.SessionID]time.Duration{}
	}
	r.Earlier[session] = age
}

// Touches makes a report. Every 200 ms is enough for the shortest session timeout.
func (s *Server) Touches() TouchReport {
	r := TouchReport{At: s.cfg.Clock.Boot()}
	since := s.lastAckedReport.Load()
	s.treeMu.RLock()
	defer s.treeMu.RUnlock()
	for session, c := range s.bySession {
		if lastSeen := c.lastSeen.Load(); lastSeen >= since {
			r.add(session, time.Duration(lastSeen))
			r.conns = append(r.conns, c)
		}
	}
	for _, h := range s.disconnected.unreported(time.Duration(since), r.At) {
		if s.bySession[h.session] == nil {
			r.add(h.session, h.at)
		}
	}
	return r
}

// AckTouches records that the Raft leader accepted a report. It extends the sessions' leases and
// releases responses that were waiting for the leader.
func (s *Server) AckTouches(r TouchReport) {
	now := s.cfg.Clock.Boot()
	for _, c := range r.conns {
		c.mu.Lock()
		c.lease.Reported(r.At-r.Earlier[c.caller.Session], now)
		c.mu.Unlock()
	}
	for {
		old := s.lastAckedReport.Load()
		if int64(r.At) <= old || s.lastAckedReport.CompareAndSwap(old, int64(r.At)) {
			break
		}
	}
	close(*s.nextAck.Swap(new(make(chan struct{}))))
}

// leaderAcked reports whether an acknowledged touch report was sent, or c's session was attached,
// within the given time.
func (s *Server) leaderAcked(c *conn, within time.Duration) bool {
	last := max(time.Duration(s.lastAckedReport.Load()), c.attached)
	//plant:pings return true
	return s.cfg.IgnoreLeaderContact || s.cfg.Clock.Boot()-last <= within
}

// closeOnLeaderLoss closes connections when this node loses contact with the Raft leader, so that their clients
// can move to another node before their sessions expire.
func (s *Server) closeOnLeaderLoss(ctx context.Context) {
	if s.cfg.IgnoreLeaderContact {
		return
	}
	s.every(ctx, s.cfg.MinTimeout/20, func() {
		if s.cfg.Clock.Boot()-time.Duration(s.lastAckedReport.Load()) <= s.cfg.MinTimeout/3 {
			return
		}
		s.treeMu.RLock()
		for _, c := range s.bySession {
			if !s.leaderAcked(c, c.outageLimit()) {
				c.kill("the Raft leader does not acknowledge session heartbeats, and the client needs time to reach another node")
			}
		}
		s.treeMu.RUnlock()
	})
}
