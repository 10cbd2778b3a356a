package zookeeper

import (
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// With member views (views.go), a member acknowledges its view by claiming all of Assigned and releasing all
// of Revoking. A reconciliation compares every view with the owner znodes. Between two of them, this file
// counts claims and releases to find when the next is worthwhile. It also detects members that stall, or that
// do not follow their view.
//
// Assigned are the partitions that a view shows, and Revoking those that it no longer shows but that the member
// has yet to release. A surplus partition is in Assigned, unclaimed, and no longer in the member's target. It
// stays in the view for claimGrace, in case the member is about to claim it.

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
func (vs *views) viewOwnerChanged(tp id.TopicPartition, kind state.ChangeKind) {
	topic, _ := vs.gen.row.Topic(tp.Topic)
	partition := state.TopicIDPartition{Topic: topic.ID, Partition: tp.Partition}
	holder := vs.gen.row.Holder(partition)
	if holder == nil || vs.progress[holder.ID] == nil { // no counter covers it
		vs.recheckAt(vs.Now)
		return
	}
	p := vs.progress[holder.ID]
	if p.surplusSince != core.Never { // it is still at work
		p.surplusSince = vs.Now
	}
	outstanding := p.unclaimed
	switch {
	case holder.View.Revoking.Has(partition):
		p.unreleased--
		outstanding = p.unreleased
	case kind == state.ZnodeCreated:
		vs.gen.noteClaimant(holder.ID)
		p.unclaimed--
		outstanding = p.unclaimed
	}
	if outstanding <= 0 {
		vs.recheckAt(vs.Now)
	}
}

// stalledAfter is how long a rebalance of one member may take before it is reported as stalled.
const stalledAfter = 15 * time.Second

// updateStall marks a member that has not finished its rebalance. It keeps its target assignment, and
// gets shortClaimGrace for partitions that leave it.
func (vs *views) updateStall(m *viewMember) {
	if m.acknowledged() {
		m.Stalled = false
		m.stalledAt = core.Never
		return
	}
	m.stalledAt = min(m.stalledAt, vs.Now+stalledAfter)
	if m.stalledAt <= vs.Now {
		m.Stalled = true
	}
	if !m.Stalled {
		vs.recheckAt(m.stalledAt)
	}
}

// strayClaim identifies a refused claim, so that a repetition is recognized.
type strayClaim struct {
	claimKey
	view       id.ZXID // MemberView.Changed
	session    id.SessionID
	connection uint64 // the session's attach epoch: clients repeat a request after a reconnect
}

// checkConformance returns the group to the shared view if a claim shows that its member is not a JVM
// consumer.
func (vs *views) checkConformance(h *parked, refused bool) {
	memberID, _ := vs.View.MemberOf(h.session, vs.name)
	row, _ := vs.View.ZooKeeperGroup(vs.name)
	view := row.ViewOf(memberID)
	p := vs.progress[memberID]
	session, alive := vs.View.Session(h.session)
	isTracked := view != nil && p != nil
	if !isTracked || !alive {
		return
	}
	// A stray claim is one of a partition outside the view. One proves nothing, since the view may have changed
	// after the member read it. Its next attempt reads the view again, and so cannot make the same claim.
	ignoresView := false
	topic, _ := row.Topic(h.topic)
	if refused && !view.Holds(state.TopicIDPartition{Topic: topic.ID, Partition: h.partition}) {
		stray := strayClaim{h.claimKey(), view.Changed, h.session, session.AttachEpoch}
		ignoresView = stray == p.stray && !h.req.Repeat
		if !stray.hasOriginOf(p.stray) {
			p.stray = stray
		}
	}
	if ignoresView || !hasJVMForm(h.req.Command.GetClaimOwner(), memberID) {
		vs.mode.blame(memberID, strayedFromView)
	}
}

// hasOriginOf reports whether two claims were made under one view, and on one connection.
func (s strayClaim) hasOriginOf(other strayClaim) bool {
	sameConnection := s.session == other.session && s.connection == other.connection
	return sameConnection && s.view == other.view
}

// hasJVMForm reports whether a claim looks like the JVM consumer's: an ephemeral znode with the partition's
// number as its name, and <member ID>-<stream> as its data.
func hasJVMForm(claim *statepb.ClaimOwner, memberID string) bool {
	_, plainName := state.ParsePartition(claim.Name)
	namesMember := strings.HasPrefix(string(claim.Data), memberID+"-")
	return plainName && claim.Ephemeral && namesMember
}
