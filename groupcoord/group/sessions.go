package group

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Session is the clock of a member that does not wait here.
type Session struct {
	Timeout, Ends time.Duration // ends never: it waits in joins
	Pending       bool          // the id was given out (79), no join with it yet
	graceUsed     bool          // it was given the time for a heartbeat, and has not been heard since

	// Of a member of a consumer group; never: not running.
	RevokeBy time.Duration // it must have given up partitions, or tasks
	JoinBy   time.Duration // a classic member must have joined again
	SyncBy   time.Duration // a classic member must have asked for its assignment

	// Of a member of a streams group: how far the state of tasks goes that it has, and how far it could go, as it says.
	Offsets, EndOffsets []kmsg.TaskOffset

	usage memoryUsage
}

// NewSession ends at a moment.
func NewSession(timeout, ends time.Duration) *Session {
	return &Session{Timeout: timeout, Ends: ends, RevokeBy: core.Never, JoinBy: core.Never, SyncBy: core.Never}
}

// Pardon gives a member back the time in which nobody could be heard. One whose session would end before its next heartbeat has until then, but
// once: where a process stands still again and again, who is dead goes all the same.
func (s *Session) Pardon(now, stood time.Duration) {
	for _, by := range []*time.Duration{&s.RevokeBy, &s.JoinBy, &s.SyncBy} {
		if *by != core.Never {
			*by += stood
		}
	}
	if s.Ends == core.Never {
		return
	}
	s.Ends = min(s.Ends+stood, now+s.Timeout)
	if heartbeat := now + s.Timeout/3; !s.graceUsed && s.Ends < heartbeat { // members send three in a session timeout, or more
		s.Ends, s.graceUsed = heartbeat, true
	}
}

// heard begins a session anew.
func (s *Session) renew(now time.Duration) { s.Ends, s.graceUsed = now+s.Timeout, false }

// StartSession begins a member's.
func (c *Groups) StartSession(g *Group, member string, timeout time.Duration) {
	g.Sessions[member] = NewSession(timeout, c.At(c.Now+timeout))
}

// Alive renews a member's session. A member that waits here needs none.
func (c *Groups) Alive(g *Group, member string) {
	if s := g.Sessions[member]; s != nil && s.Ends != core.Never {
		s.renew(c.Now) // it ends later than before: next stays a lower bound
	}
}

// Revive starts the session of a member that has waited here.
func (c *Groups) Revive(g *Group, member string) {
	if s := g.Sessions[member]; s != nil {
		s.renew(c.Now)
		c.At(s.Ends)
	}
}

// Adopt starts the sessions of members that have none: at the start of the term, and when a change did not come about.
func (c *Groups) Adopt(g *Group) {
	if g.Row == nil {
		return
	}
	for _, m := range g.Row.Members {
		if s := g.Sessions[m.ID]; s == nil || s.Pending {
			c.StartSession(g, m.ID, Milliseconds(m.SessionMs))
			if m.Consumer != nil && m.Consumer.State == state.MemberUnrevoked && !m.Classic() || m.Streams != nil && m.Streams.State == state.MemberUnrevoked {
				g.Sessions[m.ID].RevokeBy = c.At(c.Now + Milliseconds(m.RebalanceMs))
			}
		}
	}
}
