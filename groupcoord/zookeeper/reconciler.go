package zookeeper

import (
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file assigns partitions to ZooKeeper-based JVM consumers, by controlling what each of them reads. A group
// uses it if all its consumers are of that kind (mode.go). Other groups' consumers compute their own assignment.
//
// Such a consumer claims every partition that it sees, by creating an owner znode. It releases all of them,
// by deleting those znodes, whenever a watch event makes it rebalance. Its member view (state.MemberView)
// has three sets of partitions:
//
//	Target    what it should end up with (targets.go)
//	Assigned  what it sees, and so claims
//	Revoking  what it no longer sees, but has yet to release
//
// It holds Assigned and Revoking, and owns the partitions for which it has an owner znode. A Kafka-protocol member
// holds what it is assigned or has yet to give up. To reconcile is to move Assigned and Revoking toward Target.
// A partition that moves:
//
//  1. Goes from Assigned to Revoking in its holder's view. The holder gets an event for that, and the receiver for
//     its new target, so that their rebalance listeners run at the same time, as on Kafka.
//  2. Leaves Revoking when the holder has deleted its owner znode.
//  3. Enters Assigned in the receiver's view. Until then, the broker that serves the receiver delays its read of
//     the member view (package jvmconsumer), so that one rebalance suffices.
//
// Invariants:
//   - A partition enters a member view only if no other member of either kind holds it. A classic group's leader can
//     still assign one that is in a member view without an owner znode. Claims then fail, and revoke drops it.
//   - A member stops holding a partition only while it has no owner znode for it, and only a holder's claim succeeds.
//     A consumer fetches only what it owns. Together these give a partition one reader, even if a consumer claims from
//     an outdated member view, as 0.8.1 can: either the claim is refused, or the partition stays until the next release.
//   - A partition enters Revoking only while its holder has the owner znode, whose deletion is the acknowledgement.
//     A member without one may be in a rebalance and about to claim. It gets claimGrace instead.
//   - A slow member keeps its target however long it takes, and gets an event whenever it would on Kafka.
//
// A deleted topic's partitions are outside these rules: they count as not owned, and leave the member views without
// an event. Their owner znodes stay until the next rebalance, and count for a new topic of the same name
// (returnsToOwner).
//
// The member views are stored with the published generation, a numbered snapshot of the group's members and topics.
// That is gen.row, of type state.ZooKeeperGroup. They change by proposals to the metadata log, whose state machine
// (Apply) rejects one if a claim or release has overtaken it. New members, topics, targets or assignors start a new
// generation, and all other steps only revise the current one.
//
// A classic group is one whose Kafka-protocol members use JoinGroup, and whose leader assigns. The takeover converts
// it to a consumer group (KIP-848), which the coordinator assigns.
//
// Three limits are defined elsewhere. None of them moves a partition that a member owns.
//
//	maxDelay        1.5 s  the longest wait for a takeover
//	CompleteWithin  10 s   the time that members have to claim a generation's partitions
//	stalledAfter    15 s   a member is stalled if its owner znodes have not matched its member view for this long

const (
	// claimGrace is how long an unclaimed partition stays in a member view whose target has lost it. The member
	// may have read the member view already, and a refused claim would cost it one of its few attempts.
	claimGrace = CompleteWithin // the time that a generation has to complete
	// shortClaimGrace applies to a member that is stalled or has yet to release, and is thus unlikely to claim soon.
	// If that guess is wrong, the member loses one attempt.
	shortClaimGrace = time.Second
)

// reconciler reconciles a group's member views.
//
// Invariant: the fields from progress on only save work, time a step or word the history. A new coordinator can start
// without them.
type reconciler struct {
	scope                // the group's name, the metadata (View), the time (Now) and the Kafka-protocol members
	sched    *schedule   // the group's next evaluation, and its proposal in flight
	live     *membership // the current registrations; live.want is the generation that they call for
	gen      *generation // the published generation
	batch    *batch      // the changes that await publication, which began at batch.since
	mode     *mode       // the assignor, and each member's streams (consumer threads) per topic
	requests *requests   // the client requests whose responses are deferred

	progress  map[string]*progress // by member ID
	converged bool                 // every member has claimed its target

	replan     bool                      // the targets must be recomputed
	kafkaSide  state.KafkaSide           // what the stored targets assumed of the Kafka-protocol members
	planned    map[string]map[string]int // mode.streams at that time, or nil; retarget finds changes by it
	kafkaEpoch int32                     // their generation in the last evaluation, which can change without the digest
	checked    *state.ZooKeeperGroup     // the row that the last reconciliation saw
	checkAt    time.Duration             // when to reconcile again even if that row is still current
}

func (rc *reconciler) invalidateTargets() { rc.replan = true }

// recheckAt schedules a reconciliation no later than at.
func (rc *reconciler) recheckAt(at time.Duration) { rc.checkAt = min(rc.checkAt, at) }

// reconcilingMember is a member during one reconciliation.
type reconcilingMember struct {
	// The next member view. Besides the three sets it has Stalled, and Changed: the zxid of the member's last event.
	state.MemberView
	// What outlasts a reconciliation: surplusSince, the start of claimGrace, and two counts. unclaimed is the
	// part of Assigned that it has not claimed since its last event, and unreleased the part of Revoking that it still
	// owns. It has acknowledged its member view when both are 0.
	*progress

	id      string
	was     state.MemberView   // the published member view or, without one, the member's claims
	owned   state.PartitionSet // the held partitions that it has owner znodes for
	joining bool               // no member view is published for its current subscription
	nudge   bool               // it must rebalance even if its member view stays the same

	outdated   int  // its claims of Assigned that predate the last event, and that it will thus release
	awaitsMore bool // its target has just gained a partition that another consumer has yet to release
}

// reconcile advances a group that the coordinator assigns, and proposes at most one command.
func (rc *reconciler) reconcile() {
	mayPropose := rc.sched.mayPropose() // no proposal is in flight, and none has just failed
	if !mayPropose {
		return
	}
	if rc.awaitsTakeover() {
		rc.sched.wake(rc.batch.since + maxDelay) // the limit of that wait
		return
	}
	kafkaSide, epoch := rc.currentKafkaSide()
	if kafkaSide != rc.kafkaSide || epoch != rc.kafkaEpoch {
		rc.replan = true // one run of the assignor covers the members of both kinds
	}
	rc.kafkaEpoch = epoch
	if !rc.isReconciliationDue() {
		rc.sched.wake(rc.checkAt)
		return
	}
	rc.checked = rc.gen.row
	rc.checkAt = core.Never

	members := rc.observeMembers()
	if rc.replan {
		rc.retarget(members, kafkaSide) // sets each Target, which has only partitions that exist
	}
	newGeneration := rc.needsGeneration(members)
	groupChanged := newGeneration && rc.groupChanged()
	for _, m := range members {
		rc.updateStall(m)
		// An unfinished member has stopped its fetchers for a rebalance, and not restarted them. Like a stalled one,
		// it may have used up its attempts. On Kafka, a change of the group gives either another chance.
		// The member's broker does that too, but only if the member is connected now. The two cause one rebalance:
		// both act on the same publication, which fires the watch at most once (jvmconsumer.Tracker.Notify).
		mayHaveGivenUp := m.Stalled || m.Unfinished()
		if groupChanged && mayHaveGivenUp {
			m.nudge = true
		}
	}
	rc.reconcileMembers(members)

	proposed := rc.proposeChanges(members, newGeneration, kafkaSide)
	if !proposed {
		rc.completeGeneration(members)
		rc.sched.wake(rc.checkAt)
	}
}

// awaitsTakeover reports whether pending changes must wait for the takeover of a classic group. Until then its
// members may hold any partition, so a consumer that got its member view earlier would start without a share.
func (rc *reconciler) awaitsTakeover() bool {
	kafkaGroup, ok := rc.View.Group(rc.name)
	switch {
	case !ok || kafkaGroup.Consumer:
		return false // there is no classic group
	case rc.batch.since == core.Never:
		return false // no change awaits publication, and the existing member views must go on reconciling
	}
	// The wait ends after maxDelay, or sooner if the two kinds of member have no topic in common.
	waitHasEnded := rc.kafkaMembers.HaveRevoked(rc.name, rc.batch.since+maxDelay)
	return !waitHasEnded
}

// isReconciliationDue reports whether a reconciliation may find a step to take. Each one visits all
// partitions, which is too costly for every claim.
func (rc *reconciler) isReconciliationDue() bool {
	inputsChanged := rc.replan || rc.sched.rechecksAll // an event has asked for a full recheck
	return inputsChanged || rc.checked != rc.gen.row || rc.checkAt <= rc.Now
}

// needsGeneration reports whether a revision of the published generation cannot carry the changes.
func (rc *reconciler) needsGeneration(members []*reconcilingMember) bool {
	switch {
	case rc.batch.since != core.Never:
		return true // members, topics or the mode have changed
	case rc.mode.assignors != predict.AssignorsOf(rc.gen.row):
		return true // only a generation stores the assignor
	}
	return slices.ContainsFunc(members, func(m *reconcilingMember) bool { return !m.Target.Equal(m.was.Target) })
}

// groupChanged reports whether the next generation has other members than the published member views, or a
// topic that has grown. On ZooKeeper, every member would get an event.
func (rc *reconciler) groupChanged() bool {
	if !rc.gen.row.HasMemberViews() {
		return false // without a member view, no member counts as stalled or unfinished
	}
	grown := func(published state.ShownTopic) bool {
		t, exists := rc.View.Topic(published.Name)
		return exists && t.ID == published.ID && t.Partitions > published.Partitions
	}
	return !rc.gen.keepsPublishedMembers() || slices.ContainsFunc(rc.gen.row.Topics, grown)
}

// observeMembers returns the registered members with their member views and owner znodes.
func (rc *reconciler) observeMembers() []*reconcilingMember {
	maps.DeleteFunc(rc.progress, func(memberID string, _ *progress) bool { return !rc.live.regs[memberID].ok })
	var inherited map[string]map[string][]int32
	if !rc.gen.row.HasMemberViews() {
		inherited = rc.View.Claimed(rc.name) // the first member views keep the partitions where they are
	}
	var members []*reconcilingMember
	for _, memberID := range rc.live.want.members {
		members = append(members, rc.observeMember(memberID, inherited[memberID]))
	}
	return members
}

// observeMember compares a member's view with its owner znodes. inherited has the partitions that it
// claimed before the group had member views.
func (rc *reconciler) observeMember(memberID string, inherited map[string][]int32) *reconcilingMember {
	if rc.progress[memberID] == nil {
		rc.progress[memberID] = newProgress()
	}
	m := &reconcilingMember{id: memberID, progress: rc.progress[memberID], joining: rc.gen.isNewcomer(memberID)}
	owns := func(p state.TopicIDPartition) bool { return rc.View.ClaimOf(rc.name, memberID, p) != nil }
	if view := rc.gen.row.MemberViewOf(memberID); view != nil {
		m.was = *view
	} else {
		m.was.Assigned = subset(rc.partitionSet(inherited), owns)
		m.was.Target = m.was.Assigned
		// A generation is disputed if two members computed the same partition from it. The loser may have given up.
		m.nudge = m.joining || rc.gen.disputed
	}
	m.MemberView = m.was
	m.owned = subset(union(m.was.Assigned, m.was.Revoking), owns)
	m.unreleased = count(m.Revoking, m.owned.Has)
	// This pass counts m.outdated too.
	m.unclaimed = count(m.Assigned, func(p state.TopicIDPartition) bool {
		z := rc.View.ClaimOf(rc.name, memberID, p)
		if z == nil {
			return rc.exists(p)
		}
		if z.Stat.Czxid <= m.Changed { // the member will release it, and claim it again
			m.outdated++
			return rc.exists(p)
		}
		return false
	})
	return m
}

// exists reports whether a partition's topic has not been deleted.
func (rc *reconciler) exists(p state.TopicIDPartition) bool { return rc.topicName(p.Topic) != "" }

// heldByKafkaMember reports whether a Kafka-protocol member holds a partition, or may do so because the
// group's leader assigns.
func (rc *reconciler) heldByKafkaMember(p state.TopicIDPartition) bool {
	return rc.View.Holding(rc.name, rc.topicName(p.Topic), p.Partition).ByMember()
}

func (rc *reconciler) partitionSet(byName map[string][]int32) state.PartitionSet {
	var set state.PartitionSetBuilder
	for name, partitions := range byName {
		if t, ok := rc.View.Topic(name); ok {
			set.Add(t.ID, partitions...)
		}
	}
	return set.Set()
}

// reconcileMembers moves each member's view as far toward its target as the owner znodes allow.
func (rc *reconciler) reconcileMembers(members []*reconcilingMember) {
	// Revocations come first, so that a released partition moves in one proposal.
	held := map[state.TopicIDPartition]bool{}
	notYetNeeded := rc.notYetNeeded(members)
	for _, m := range members {
		rc.revoke(m, notYetNeeded)
		union(m.Assigned, m.Revoking).Each(func(p state.TopicIDPartition, _ int32) { held[p] = true })
	}
	for _, m := range members {
		available := func(p state.TopicIDPartition) bool {
			if held[p] {
				return false
			}
			return rc.unowned(p) || rc.returnsToOwner(m, p)
		}
		m.Assigned = union(m.Assigned, subset(m.Target, available))
		newlyAwaited := func(p state.TopicIDPartition) bool {
			heldByAnother := held[p] && !m.Assigned.Has(p)
			return heldByAnother && !m.was.Target.Has(p)
		}
		m.awaitsMore = count(m.Target, newlyAwaited) > 0
	}
}

// notYetNeeded returns the targets of the members that own nothing and wait for a Kafka-protocol member. Such a
// member does not start until that wait ends, so revoke lets the present holders keep reading its partitions. Unlike
// heldByKafkaMember, this counts only known holders, and not what a classic group's leader may have assigned.
func (rc *reconciler) notYetNeeded(members []*reconcilingMember) (targets state.PartitionSet) {
	kafkaGroup, ok := rc.View.Group(rc.name)
	hasKafkaHolder := func(p state.TopicIDPartition) bool { return ok && kafkaGroup.Holder(p.Topic, p.Partition) != nil }
	for _, m := range members {
		if len(m.owned) == 0 && count(m.Target, hasKafkaHolder) > 0 {
			targets = union(targets, m.Target)
		}
	}
	return targets
}

// revoke takes the partitions out of a member's view that its target lacks, and ends the revocations
// that it has acknowledged by a release.
func (rc *reconciler) revoke(m *reconcilingMember, notYetNeeded state.PartitionSet) {
	stays := func(p state.TopicIDPartition) bool {
		// The holder keeps a partition that its receiver does not need yet, but only one that it still sees. Taking it
		// back from Revoking would cost two more rebalances, for a partition that leaves anyway.
		readsMeanwhile := notYetNeeded.Has(p) && m.was.Assigned.Has(p)
		return m.Target.Has(p) || readsMeanwhile
	}
	// Such a partition must leave, but cannot be revoked without an owner znode. It stays for a while, in
	// case the member is about to claim it, and is then dropped. A joining member is not about to: its registration
	// is answered only after this member view is published.
	isUnclaimedSurplus := func(p state.TopicIDPartition) bool { return !stays(p) && !m.owned.Has(p) && rc.exists(p) }
	mayClaimSurplus := !m.joining && count(m.Assigned, isUnclaimedSurplus) > 0
	inGrace := rc.updateClaimGrace(m, mayClaimSurplus)

	holds := union(m.Assigned, subset(m.Revoking, m.owned.Has))
	m.Revoking = subset(holds, func(p state.TopicIDPartition) bool { return !stays(p) && m.owned.Has(p) })
	m.Assigned = subset(holds, func(p state.TopicIDPartition) bool {
		switch {
		case !m.owned.Has(p) && rc.heldByKafkaMember(p):
			// A classic group can take a partition while the consumer is unregistered. If that returns with its
			// member view, it can never claim the partition, and the member view would block the takeover for good.
			// This runs once awaitsTakeover has stopped waiting.
			return false
		case stays(p):
			return true
		}
		return inGrace && isUnclaimedSurplus(p)
	})
}

// updateClaimGrace starts, continues or ends the time for which a member keeps unclaimed partitions that
// its target lacks. It reports whether that time is running.
func (rc *reconciler) updateClaimGrace(m *reconcilingMember, mayClaimSurplus bool) bool {
	if !mayClaimSurplus {
		m.surplusSince = core.Never
		return false
	}
	m.surplusSince = min(m.surplusSince, rc.Now)
	dropAt := m.surplusSince + claimGrace
	hasYetToRelease := m.unreleased > 0 || m.outdated > 0
	if m.Stalled || hasYetToRelease {
		dropAt = m.surplusSince + shortClaimGrace
	}
	if rc.Now >= dropAt {
		m.surplusSince = core.Never
		return false
	}
	rc.recheckAt(dropAt)
	return true
}

// unowned reports whether a partition exists, and has neither an owner znode nor a Kafka-protocol holder.
func (rc *reconciler) unowned(p state.TopicIDPartition) bool {
	topic := rc.topicName(p.Topic)
	if topic == "" {
		return false
	}
	has := rc.View.Holding(rc.name, topic, p.Partition)
	return has.Owner == nil && !has.ByMember()
}

// returnsToOwner reports whether a member may get a partition of a recreated topic although it still has
// the owner znode from the deleted one. Waiting for that release would cost a 0.8.1 consumer a second
// rebalance, because it releases only after it has read its member view. Apply ignores the position in the deleted
// topic that the owner still commits.
func (rc *reconciler) returnsToOwner(m *reconcilingMember, p state.TopicIDPartition) bool {
	// Only the generation that reveals a topic makes this exception. Until then the published one has no partitions
	// for it, because the topic was deleted or has never been published.
	published, _ := rc.gen.row.Topic(rc.topicName(p.Topic))
	switch {
	case published.Partitions != 0:
		return false // the members already see a topic of this name
	case rc.View.ClaimOf(rc.name, m.id, p) == nil:
		return false // the owner znode, which goes by the topic's name, is not this member's
	}
	return !rc.heldByKafkaMember(p) // the old znode does not keep a classic member from reading it
}

// proposeChanges proposes whatever the reconciliation has changed, and reports whether there was anything.
func (rc *reconciler) proposeChanges(members []*reconcilingMember, newGeneration bool, kafkaSide state.KafkaSide) bool {
	cmd := &statepb.PublishViews{Group: rc.name, Views: rc.changedMemberViews(members)}
	if rc.gen.row != nil { // Apply rejects the command unless these are still current
		cmd.Generation = rc.gen.row.Number
		cmd.Revision = rc.gen.row.Revision
	}
	if rc.View.Level() >= state.GroupFieldsLevel {
		cmd.KafkaSide, cmd.KafkaDecidesAssignor = []byte(kafkaSide.Digest), kafkaSide.DecidesAssignor
	} else {
		cmd.KafkaSide = []byte(kafkaSide.OldText())
	}
	kafkaSideChanged := rc.gen.row.HasMemberViews() && rc.gen.row.KafkaSide() != kafkaSide
	switch {
	case newGeneration:
		cmd.Next = rc.nextGeneration(members, kafkaSide)
	case rc.replan && !kafkaSideChanged:
		// The recomputed targets equal the stored ones. Only this clears replan: proposing new targets does not,
		// because a proposal may be rejected or lost.
		rc.replan = false
		rc.kafkaSide = kafkaSide
		rc.planned = rc.mode.streams
		rc.assignor.TargetsStored(rc.name)
	}
	hasChanges := newGeneration || kafkaSideChanged || len(cmd.Views) > 0
	if !hasChanges {
		return false
	}
	rc.converged = false
	rc.checkAt = rc.Now // a rejection changes no row, and so would cause no reconciliation; sched adds a back-off
	rc.sched.propose(&statepb.Command{Body: &statepb.Command_PublishViews{PublishViews: cmd}})
	return true
}

// changedMemberViews returns the member views that differ from the published ones.
func (rc *reconciler) changedMemberViews(members []*reconcilingMember) (changed []*statepb.MemberView) {
	newTopics := rc.newTopics()
	for _, m := range members {
		// As on Kafka, the deletion of a topic is no reason to rebalance. m.Assigned has lost its partitions already.
		seesOtherPartitions := !m.Assigned.Equal(subset(m.was.Assigned, rc.exists))
		rebalances := m.nudge || m.awaitsMore || seesOtherPartitions
		upToDate := rc.gen.row.MemberViewOf(m.id) != nil && m.isUnchanged()
		if upToDate && !rebalances {
			continue
		}
		// Rebalances normally fires the member's watch on the member list. A new topic fires its watch on that topic,
		// so SeesNewTopic suppresses the former event, which would make it rebalance twice. That one rebalance also
		// serves awaitsMore and a changed member view. A nudge keeps its event, because its cause is not the topic: the
		// member is joining, or may have given up.
		streams := rc.mode.streams[m.id]
		seesNewTopic := slices.ContainsFunc(newTopics, func(topic string) bool { return streams[topic] > 0 })
		changed = append(changed, &statepb.MemberView{
			Id:           m.id,
			Assigned:     messageOf(m.Assigned),
			Revoking:     messageOf(m.Revoking),
			Target:       messageOf(m.Target),
			Stalled:      m.Stalled,
			Rebalances:   rebalances,
			SeesNewTopic: !m.nudge && seesNewTopic,
		})
	}
	return changed
}

// isUnchanged reports whether the next member view equals the previous one.
func (m *reconcilingMember) isUnchanged() bool {
	holdsSame := m.Assigned.Equal(m.was.Assigned) && m.Revoking.Equal(m.was.Revoking)
	return holdsSame && m.Target.Equal(m.was.Target) && m.Stalled == m.was.Stalled
}

func messageOf(set state.PartitionSet) (message []*statepb.TopicPartitions) {
	for _, t := range set {
		message = append(message, &statepb.TopicPartitions{TopicId: t.TopicID[:], Partitions: t.Partitions})
	}
	return message
}

// newTopics returns the topics that the next generation reveals.
func (rc *reconciler) newTopics() []string {
	return slices.DeleteFunc(slices.Clone(rc.live.want.topics), func(name string) bool {
		published, _ := rc.gen.row.Topic(name)
		if published.Partitions > 0 {
			return true
		}
		_, exists := rc.View.Topic(name)
		return !exists
	})
}

// nextGeneration builds the generation that carries new targets, with its entry in the group's history.
func (rc *reconciler) nextGeneration(members []*reconcilingMember, kafkaSide state.KafkaSide) *statepb.PublishGeneration {
	switch {
	case len(rc.batch.why) > 0: // the batch has a reason already, such as a join
	case kafkaSide != rc.kafkaSide:
		rc.batch.add(kafkaMembersChanged)
	case rc.batch.since == core.Never: // the topics have not changed either
		rc.batch.addReason("members", "the members, their assignor or their ACLs changed")
	}
	record := rc.batch.explanation(false)
	if rc.KeepsHistory() {
		record.Moves, record.MorePairs = rc.moves(members)
	}
	if rc.View.Level() >= state.GroupFieldsLevel {
		record.Routine = rc.batch.isRoutine()
	} else {
		record.Moved = state.OldMoveTexts(record.Moves, record.MorePairs)
		record.Moves, record.MorePairs = nil, 0
	}
	rc.batch.markReported()
	return &statepb.PublishGeneration{
		Members:   rc.live.want.members,
		Topics:    rc.live.want.topics,
		AllTopics: rc.live.want.hasFilter,
		Strategy:  int32(rc.mode.assignors),
		Rebalance: record,
	}
}

// completeGeneration closes the generation's history entry once every member has claimed its target, or
// after CompleteWithin. Reconciliation continues either way. It runs only if there was nothing to propose, so a
// generation is published.
func (rc *reconciler) completeGeneration(members []*reconcilingMember) {
	// Name a member whose owner znodes do not match its member view, rather than one that waits for that member.
	late := slices.IndexFunc(members, func(m *reconcilingMember) bool { return !m.acknowledged() })
	if late < 0 {
		late = slices.IndexFunc(members, func(m *reconcilingMember) bool { return !m.Assigned.Equal(m.Target) })
	}
	rc.converged = late < 0
	waitedFor := rc.gen.claimedBy // the member that claimed last
	switch {
	case rc.gen.row.Complete:
		return
	case !rc.converged && rc.Now < rc.gen.began+CompleteWithin:
		rc.recheckAt(rc.gen.began + CompleteWithin)
		return
	case !rc.converged:
		waitedFor = state.Clip(members[late].id) + ", which has not reached its assignment"
	}
	rc.recheckAt(rc.Now)                   // in case Apply rejects it
	deferrals := rc.requests.takeGateUse() // the entry also says how long requests were deferred
	rc.gen.complete(waitedFor, deferrals)
}
