package controller

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/deadline"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// sessions tracks the last activity of each ZooKeeper session. Brokers report that activity in their heartbeats.
// A broker responds to its clients for up to lease.AnswersFor after an acknowledged heartbeat, so if the next one
// never arrives, its sessions may have been active for that much longer (maybeTouched).
type sessions struct {
	rows map[id.SessionID]*session
	// checks holds, for each session without a pending expiry, a time no later than its deadline.
	// Activity only postpones deadlines, so it need not update the queue.
	checks deadline.Queue[id.SessionID]
}

// session is the leader's record of one ZooKeeper session. It expires at lastActive plus timeout.
type session struct {
	id           id.SessionID
	touched      time.Duration // latest reported activity, or the last restart of the timeout
	maybeTouched time.Duration // latest activity that its broker may have failed to report
	timeout      time.Duration
	attach       uint64      // attach epoch; a reconnection raises it, which voids a pending expiry
	broker       id.BrokerID // where its connection is; NoBroker when that process has ended
	expiring     bool        // an expiry command is pending
}

func newSessions() sessions { return sessions{rows: map[id.SessionID]*session{}} }

// put starts the timeout of a session that was created, attached or found at the start of a term.
func (s *sessions) put(row *state.Session, now time.Duration) {
	r := s.rows[row.ID]
	if r == nil {
		r = &session{id: row.ID}
		s.rows[row.ID] = r
	}
	//plant:former-silence if r.timeout == 0 { now -= time.Duration(row.TimeoutMs) * time.Millisecond * 4 / 5 }
	r.touched, r.timeout, r.attach, r.broker = now, time.Duration(row.TimeoutMs)*time.Millisecond, row.AttachEpoch, row.Broker
	r.maybeTouched = 0
	s.checks.Set(r.id, now+r.timeout)
}

func (s *sessions) remove(i id.SessionID) {
	delete(s.rows, i)
	s.checks.Remove(i)
}

func (s *sessions) touch(i id.SessionID, now time.Duration) {
	if r := s.rows[i]; r != nil {
		r.touched = max(r.touched, now)
	}
}

// unreported assumes that the broker served the client for lease.AnswersFor after lastReport, but
// not after until. The extension is capped at one timeout, or a flapping broker would keep a dead
// client's session alive forever.
func (r *session) unreported(lastReport, until time.Duration) {
	last := max(lastReport, r.touched) + lease.AnswersFor // it may have been attached since, or the term have begun
	r.maybeTouched = max(r.maybeTouched, min(last, until, r.touched+r.timeout))
}

// lastActive returns the latest time at which the client may have been active.
func (r *session) lastActive() time.Duration { return max(r.touched, r.maybeTouched) }

// onBroker calls fn for each session connected to b.
func (s *sessions) onBroker(b id.BrokerID, fn func(*session)) {
	for _, r := range s.rows {
		if r.broker == b {
			fn(r)
		}
	}
}

// silence returns the time since lastActive, or 0 for an unknown session.
func (s *sessions) silence(i id.SessionID, now time.Duration) time.Duration {
	if r := s.rows[i]; r != nil {
		return max(now-r.lastActive(), 0)
	}
	return 0
}

// restart gives every session its whole timeout again.
func (s *sessions) restart(now time.Duration) {
	for _, r := range s.rows {
		r.touched = max(r.touched, now)
	}
}

// expirySettled clears a pending expiry. If the command was applied (decided) and the session
// survived, its client has reconnected.
func (s *sessions) expirySettled(i id.SessionID, decided bool, now time.Duration) {
	if r := s.rows[i]; r != nil {
		r.expiring = false
		if decided {
			r.touched = max(r.touched, now)
		}
		s.checks.Set(i, r.lastActive()+r.timeout)
	}
}

// expired returns the timed-out sessions in ID order, and the next deadline or 0. Expiry is deferred while the
// broker's heartbeat is overdue, until it arrives or the broker is fenced. It marks the returned sessions as
// expiring, so they are not returned again before expirySettled.
func (s *sessions) expired(now time.Duration, overdue func(id.BrokerID) bool) (due []*session, next time.Duration) {
	for _, i := range s.checks.TakeDue(now, len(s.rows)) {
		r := s.rows[i]
		end := r.lastActive() + r.timeout
		if now >= end && overdue(r.broker) {
			end = now + lease.ReportEvery/2
		}
		switch {
		case r.expiring:
		case now >= end:
			r.expiring = true
			due = append(due, r)
		default:
			s.checks.Set(i, end)
		}
	}
	next = s.checks.Next()
	if next == deadline.Never {
		return due, 0
	}
	return due, next
}
