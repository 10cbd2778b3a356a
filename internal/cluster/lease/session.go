package lease

import "time"

// AnswersFor is how long a broker responds to ZooKeeper clients after sending an acknowledged
// heartbeat. Later responses wait for the next one. A lost broker's sessions are extended by this
// much. It must exceed the 0.6 s between the Raft leader's heartbeats to itself.
const AnswersFor = 800 * time.Millisecond

// Session is a broker's lower bound on when the Raft leader can expire a ZooKeeper session.
type Session struct {
	timeout time.Duration
	until   time.Duration
}

// NewSession starts tracking a session that the Raft leader accepted, in a request sent at asked.
func NewSession(timeout, asked time.Duration) Session {
	return Session{timeout: timeout, until: asked + timeout}
}

// Reported records the response to a heartbeat that named the session. A late response is ignored,
// since the expiry may already be proposed.
func (s *Session) Reported(sent, now time.Duration) {
	if !s.MayHaveExpired(now) {
		s.until = max(s.until, sent+s.timeout)
	}
}

// MayHaveExpired reports whether it is too late to renew the session.
func (s *Session) MayHaveExpired(now time.Duration) bool { return now >= s.until }

// Lasts says whether the session is sure to live until its client's next ping, which comes after a
// third of the timeout.
func (s *Session) Lasts(now time.Duration) bool { return now+s.timeout/3 <= s.until }
