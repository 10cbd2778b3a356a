package zookeeper

import (
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// With member views (reconciler.go), a member acknowledges its own by claiming all of Assigned and releasing all
// of Revoking. A reconciliation compares every member view with the owner znodes. Between two of them, this file
// counts claims and releases to find when the next is worthwhile. It also detects members that stall, or that
// do not follow their member view.
//
// Assigned are the partitions that a member view shows, and Revoking those that it no longer shows but that the member
// has yet to release. A surplus partition is in Assigned, unclaimed, and no longer in the member's target. It
// stays in the member view for claimGrace, in case the member is about to claim it.

// progress tracks how a member follows its member view.
type progress struct {
	// Lower bounds of the claims and releases that it has yet to make, exact after observeMembers. They
	// spare a reconciliation for each owner znode.
	unclaimed, unreleased int

	surplusSince time.Duration // start of its claimGrace, or core.Never
	stalledAt    time.Duration // when it counts as stalled unless it acknowledges its member view, or core.Never
	stray        strayClaim    // its first under the current member view
}

func newProgress() *progress { return &progress{surplusSince: core.Never, stalledAt: core.Never} }

// acknowledged reports whether the member owns exactly what its member view shows.
func (p *progress) acknowledged() bool { return p.unclaimed == 0 && p.unreleased == 0 }

// ownerChanged schedules a reconciliation if a claim or release may allow a further step.
func (rc *reconciler) ownerChanged(tp id.TopicPartition, kind state.ChangeKind) {
	topic, _ := rc.gen.row.Topic(tp.Topic)
	partition := state.TopicIDPartition{Topic: topic.ID, Partition: tp.Partition}
	holder := rc.gen.row.Holder(partition)
	if holder == nil || rc.progress[holder.ID] == nil { // no counter covers it
		rc.recheckAt(rc.Now)
		return
	}
	p := rc.progress[holder.ID]
	if p.surplusSince != core.Never { // it is still at work
		p.surplusSince = rc.Now
	}
	outstanding := p.unclaimed
	switch {
	case holder.MemberView.Revoking.Has(partition):
		p.unreleased--
		outstanding = p.unreleased
	case kind == state.ZnodeCreated:
		rc.gen.noteClaimant(holder.ID)
		p.unclaimed--
		outstanding = p.unclaimed
	}
	if outstanding <= 0 {
		rc.recheckAt(rc.Now)
	}
}

// stalledAfter is how long a rebalance of one member may take before it is reported as stalled.
const stalledAfter = 15 * time.Second

// updateStall marks a member that has not finished its rebalance. It keeps its target assignment, and
// gets shortClaimGrace for partitions that leave it.
func (rc *reconciler) updateStall(m *reconcilingMember) {
	if m.acknowledged() {
		m.Stalled = false
		m.stalledAt = core.Never
		return
	}
	m.stalledAt = min(m.stalledAt, rc.Now+stalledAfter)
	if m.stalledAt <= rc.Now {
		m.Stalled = true
	}
	if !m.Stalled {
		rc.recheckAt(m.stalledAt)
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
func (rc *reconciler) checkConformance(h *parked, refused bool) {
	memberID, _ := rc.View.MemberOf(h.session, rc.name)
	row, _ := rc.View.ZooKeeperGroup(rc.name)
	view := row.MemberViewOf(memberID)
	p := rc.progress[memberID]
	session, alive := rc.View.Session(h.session)
	isTracked := view != nil && p != nil
	if !isTracked || !alive {
		return
	}
	// A stray claim is one of a partition outside the member view. One proves nothing, since the member view may have
	// changed after the member read it. Its next attempt reads the member view again, and so cannot make the same
	// claim.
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
		rc.mode.blame(memberID, state.StrayClaims)
	}
}

// hasOriginOf reports whether two claims were made under one member view, and on one connection.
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
