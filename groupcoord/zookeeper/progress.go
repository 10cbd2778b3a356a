package zookeeper

import (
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

	surplusSince time.Duration // start of its claimGrace, or core.Never
	stalledAt    time.Duration // when it counts as stalled unless it acknowledges its view, or core.Never
	stray        strayClaim    // its first under the current view
}

func newProgress() *progress { return &progress{surplusSince: core.Never, stalledAt: core.Never} }

// acknowledged reports whether the member owns exactly what its view shows.
func (p *progress) acknowledged() bool { return p.unclaimed == 0 && p.unreleased == 0 }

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
	if p.surplusSince != core.Never { // it is still at work
		p.surplusSince = c.Now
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
	}
	if outstanding <= 0 {
		g.recheckAt(c.Now)
	}
}

// stalledAfter is how long a rebalance of one member may take before it is reported as stalled.
const stalledAfter = 15 * time.Second

// updateStall marks a member that has not finished its rebalance. It keeps its target assignment, and
// gets shortClaimGrace for partitions that leave it.
func (c *Groups) updateStall(g *group, m *viewMember) {
	if m.acknowledged() {
		m.Stalled, m.stalledAt = false, core.Never
		return
	}
	m.stalledAt = min(m.stalledAt, c.Now+stalledAfter)
	if m.Stalled = m.Stalled || m.stalledAt <= c.Now; !m.Stalled {
		g.recheckAt(m.stalledAt)
	}
}
