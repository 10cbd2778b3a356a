package group

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Session holds a member's timers.
type Session struct {
	Timeout, Ends time.Duration // Ends is core.Never while the member's request is parked
	Pending       bool          // ID issued with MEMBER_ID_REQUIRED and not yet used
	SyncDue       bool          // the member of a classic group must send SyncGroup by Group.SyncBy
	graceUsed     bool          // Pardon granted extra time since the last heartbeat

	// Deadlines under server-side assignment; core.Never if unset.
	RevokeBy time.Duration // for revoking partitions or tasks
	JoinBy   time.Duration // for a classic member's JoinGroup
	SyncBy   time.Duration // for a classic member's SyncGroup

	JoinedAt        time.Duration // of a classic member's last JoinGroup under server-side assignment
	JoinedInInterim bool          // ZooKeeper-based consumers were reading its new partitions at that time

	// The task offsets and end offsets that a streams member last reported.
	Offsets, EndOffsets []kmsg.TaskOffset

	usage    memoryUsage
	position int // in Group.Members when the member was last looked up
}

// NewSession returns a session that expires at ends.
func NewSession(timeout, ends time.Duration) *Session {
	return &Session{Timeout: timeout, Ends: ends, RevokeBy: core.Never, JoinBy: core.Never, SyncBy: core.Never}
}

// Pardon extends the deadlines after the coordinator stalled for stood. A session that would still
// expire before its next heartbeat is extended until then, but only once, so that dead members
// expire despite repeated stalls.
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

func (s *Session) renew(now time.Duration) { s.Ends, s.graceUsed = now+s.Timeout, false }

// StartSession starts or replaces a member's session.
func (c *Groups) StartSession(g *Group, member string, timeout time.Duration) {
	g.Sessions[member] = NewSession(timeout, c.At(c.Now+timeout))
}

// AwaitSyncs gives the members of a new classic generation the rebalance timeout to send SyncGroup.
// The deadline outlasts the leader's SyncGroup: nobody reads the partitions of a member that never
// asks for them. joined has the members that are known to have joined this generation.
func (c *Groups) AwaitSyncs(g *Group, joined map[string]bool) {
	g.SyncBy = c.At(c.Now + LongestRebalanceTimeout(g.Row.Members))
	for _, m := range g.Row.Members {
		if s := g.Sessions[m.ID]; s != nil {
			mayBeAway := m.Instance != "" && !joined[m.ID] // it keeps its place until its session ends
			s.SyncDue = !mayBeAway
		}
	}
}

// KeepAlive renews a member's session, unless a parked request has suspended it.
func (c *Groups) KeepAlive(g *Group, member string) {
	if s := g.Sessions[member]; s != nil && s.Ends != core.Never {
		s.renew(c.Now) // Ends only grows, so Call.Next remains a lower bound
	}
}

// Revive restarts a session that a parked request had suspended.
func (c *Groups) Revive(g *Group, member string) {
	if s := g.Sessions[member]; s != nil {
		s.renew(c.Now)
		c.At(s.Ends)
	}
}

// Adopt starts sessions for members that have none, at the start of a term or after a failed
// update.
func (c *Groups) Adopt(g *Group) {
	if g.Row == nil {
		return
	}
	for _, m := range g.Row.Members {
		if s := g.Sessions[m.ID]; s == nil || s.Pending {
			c.StartSession(g, m.ID, Milliseconds(m.SessionMs))
			// Deadlines are not stored, so a member that is revoking gets its whole rebalance timeout again.
			// A classic member of a consumer group has JoinBy and SyncBy instead.
			if m.Consumer != nil && m.Consumer.State == state.MemberUnrevoked && !m.Classic() ||
				m.Streams != nil && m.Streams.State == state.MemberUnrevoked {
				g.Sessions[m.ID].RevokeBy = c.At(c.Now + Milliseconds(m.RebalanceMs))
			}
		}
	}
}
