package zookeeper

import (
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// progress tracks how a member follows its view.
type progress struct {
	// Lower bounds of the claims and releases that it has yet to make, exact after observeMembers. They
	// spare a reconciliation for each owner znode.
	unclaimed, unreleased int

	grantBy     time.Duration // end of its grantWindow, or core.Never
	unreadSince time.Duration // since when it has left partitions unread without any progress, or core.Never
	stalledAt   time.Duration // when this coordinator first saw it stalled, or core.Never
	stalls      int
	stray       strayClaim // its first under the current view
}

func newProgress() *progress {
	return &progress{grantBy: core.Never, unreadSince: core.Never, stalledAt: core.Never}
}

// acknowledged reports whether the member owns exactly what its view shows.
func (p *progress) acknowledged() bool { return p.unclaimed == 0 && p.unreleased == 0 }

// stallTimeout is how long the member may leave partitions unread: 10 s at first. It doubles up to
// 80 s, so that a member with a slow rebalance listener eventually gets its share.
func (p *progress) stallTimeout() time.Duration { return CompleteWithin << min(p.stalls, 3) }

// retryAt is when a stalled member gets its share again: after 1, 4, 16 and then 64 minutes.
func (p *progress) retryAt() time.Duration {
	return p.stalledAt + time.Minute<<(2*min(p.stalls-1, 3))
}

// viewOwnerChanged schedules a reconciliation if a claim or release may allow a further step.
func (c *Groups) viewOwnerChanged(g *group, tp id.TopicPartition, kind state.ChangeKind) {
	topic, _ := g.row.Topic(tp.Topic)
	partition := state.TopicIDPartition{Topic: topic.ID, Partition: tp.Partition}
	holder := g.row.Holder(partition)
	if holder == nil || g.progress[holder.ID] == nil {
		g.recheckAt(c.Now)
		return
	}
	p := g.progress[holder.ID]
	if p.unreadSince != core.Never {
		p.unreadSince = c.Now
	}
	outstanding := p.unclaimed
	switch {
	case holder.View.Revoking.Has(partition):
		p.unreleased--
		outstanding = p.unreleased
	case kind == state.ZnodeCreated:
		g.claimedBy = state.Clip(holder.ID)
		p.unclaimed--
		outstanding = p.unclaimed
	case p.unreadSince == core.Never: // its first release starts the stall timeout
		outstanding = 0
	}
	if outstanding <= 0 {
		g.recheckAt(c.Now)
	}
}

// updateStalls marks the members that have left partitions unread for too long, and unmarks those that
// deserve another attempt. It returns a reason for each.
func (c *Groups) updateStalls(g *group, members []*viewMember) (reasons []reason) {
	for _, m := range members {
		switch {
		case m.Stalled && c.recovers(g, m):
			// Its claims are no valid report yet, so only an event can make it move on.
			m.Stalled, m.nudge = false, !m.acknowledged()
			reasons = append(reasons, reason{"stalled", state.Clip(m.id) + " gets its share again"})
		case !m.Stalled && c.stalls(g, m):
			m.Stalled, m.nudge = true, true
			reasons = append(reasons, reason{"stalled", fmt.Sprintf("%s left partitions unread for %s", state.Clip(m.id), m.stallTimeout())})
		}
	}
	return reasons
}

func (c *Groups) stalls(g *group, m *viewMember) bool {
	m.stalledAt = core.Never
	if m.acknowledged() || count(union(m.Assigned, m.Target), func(p state.TopicIDPartition) bool { return c.leavesUnread(g, m, p) }) == 0 {
		m.unreadSince = core.Never
		return false
	}
	m.unreadSince = min(m.unreadSince, c.Now)
	g.recheckAt(m.unreadSince + m.stallTimeout())
	return c.Now >= m.unreadSince+m.stallTimeout()
}

// leavesUnread reports whether a partition has no reader, and waits for no member but m.
func (c *Groups) leavesUnread(g *group, m *viewMember, p state.TopicIDPartition) bool {
	return !m.owned.Has(p) && (m.Holds(p) || g.row.Holder(p) == nil) && c.unowned(g, p)
}

// recovers reports whether a stalled member should get its share again. After its first stall, claiming
// what it kept is enough. That alone would let a member that ignores one topic stall it again and again.
func (c *Groups) recovers(g *group, m *viewMember) bool {
	if m.stalledAt == core.Never {
		m.stalledAt, m.unreadSince = c.Now, core.Never
		m.stalls++
	}
	g.recheckAt(m.retryAt())
	responded := m.acknowledged() && len(m.Assigned) > 0 || m.stray.view == m.Changed
	return responded && m.stalls == 1 || c.Now >= m.retryAt()
}
