package lease

import "time"

// AnswersFor is how long a broker answers ZooKeeper clients, counted from the sending of an answered report. Later answers wait for the next one.
// The sessions of a lost broker get this much more time. It must exceed the 0.6 s between the Raft leader's reports to itself.
const AnswersFor = 800 * time.Millisecond

// Session is what a broker knows of a ZooKeeper session that is connected to it: the Raft leader does not expire it before a certain time.
type Session struct {
	timeout time.Duration
	until   time.Duration
}

// NewSession is for a session that the Raft leader has taken. asked is when the broker asked for that.
func NewSession(timeout, asked time.Duration) Session {
	return Session{timeout: timeout, until: asked + timeout}
}

// Reported takes in the answer to a report that named the session. A late one proves nothing: the expiry may be on its way.
func (s *Session) Reported(sent, now time.Duration) {
	if now < s.until {
		s.until = max(s.until, sent+s.timeout)
	}
}

// Lasts says whether the session is sure to live until its client's next ping, which comes after a third of the timeout.
func (s *Session) Lasts(now time.Duration) bool { return now+s.timeout/3 <= s.until }
