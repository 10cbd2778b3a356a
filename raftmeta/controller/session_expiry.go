package controller

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This step of Decide expires ZooKeeper sessions. Their activity arrives in the heartbeats (reports) of the brokers
// that serve them, and c.sessions keeps their deadlines. When heartbeats are missing, session.unreported extends a
// session by the activity that they might have shown.

// decideSessions appends to out the commands that expire sessions, and calls at with the time of the next check.
func (c *Controller) decideSessions(out []Decision, now time.Duration, at func(time.Duration)) []Decision {
	if c.Deaf(now) { // session activity is missing too
		return out
	}
	due, next := c.sessions.expired(now, func(b id.BrokerID) bool {
		m := c.brokers[b]
		return m != nil && m.lastHeartbeat != 0 && now-m.lastHeartbeat > Quiet
	})
	if next > 0 {
		at(next)
	}
	for len(due) > 0 {
		n := min(len(due), maxExpire)
		e := &statepb.ExpireSessions{}
		f := pendingCommand{broker: id.NoBroker}
		for _, s := range due[:n] {
			e.Sessions = append(e.Sessions, &statepb.CloseSession{Session: int64(s.id), AttachEpoch: s.attach})
			f.sessions = append(f.sessions, s.id)
		}
		due = due[n:]
		out = append(out, c.newDecision(&statepb.Command{Body: &statepb.Command_ExpireSessions{ExpireSessions: e}}, f))
	}
	return out
}

// reportsEnded extends the sessions of a fenced or re-registered (replaced) broker, since activity
// after its last heartbeat is lost. A partitioned broker may have kept responding briefly.
func (c *Controller) reportsEnded(b id.BrokerID, now time.Duration, replaced bool) {
	m := c.brokers[b]
	if m == nil {
		return
	}
	ended := m.dead || m.left
	until := never
	if ended || replaced {
		until = now
	}
	c.sessions.onBroker(b, func(r *session) {
		r.unreported(m.lastHeartbeat, until)
		if ended {
			r.broker = id.NoBroker
		}
	})
	m.lastHeartbeat = 0
}

// reportsResumed extends a broker's sessions after a gap in its heartbeats. A heartbeat omits
// disconnected sessions that were last active more than a third of their timeout ago.
func (c *Controller) reportsResumed(b id.BrokerID, lastReport, now time.Duration) {
	c.sessions.onBroker(b, func(r *session) {
		if now-lastReport > r.timeout/3 {
			r.unreported(lastReport, now)
		}
	})
}
