package zookeeper

import (
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/feature"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A member's view converges on its target. A partition leaves the view of its holder at once, and enters
// the next one when the holder has deleted its owner znode. Both members get their event when the target
// changes, so that their rebalance listeners run at the same time, as on Kafka. The node of the receiving
// member holds its read of the view until the partition has arrived (package jvmconsumer).
//
// Nothing here depends on how long a member takes. One that does not follow its view keeps its share, and
// gets another event whenever it would on Kafka.

const (
	// claimGrace is how long an unclaimed partition stays in a view whose target has lost it. The member
	// may have read the view already, and a refused claim would cost it an attempt.
	claimGrace = CompleteWithin
	// shortClaimGrace applies to a member that is stalled or has yet to release, and is thus unlikely to
	// have read its view.
	shortClaimGrace = time.Second
	// staleViewPause is the back-off after Apply has rejected views because a member claimed or released.
	staleViewPause = 10 * time.Millisecond
)

// views reconciles a group's member views. The assignments themselves are in state.Legacy.
//
// Invariant: the fields only save work or time a step, so a new coordinator can start without them.
type views struct {
	scope
	sched    *schedule
	live     *membership
	gen      *generation
	batch    *batch
	mode     *mode
	requests *requests

	progress  map[string]*progress // by member ID
	converged bool                 // every member has claimed its target

	replan     bool                      // the targets must be recomputed
	kafkaSide  string                    // kafkaDigest when they last were
	planned    map[string]map[string]int // mode.streams at that time, or nil
	kafkaEpoch int32                     // of the Kafka-protocol members in the last turn
	checked    *state.Legacy             // the row that the last reconciliation saw
	checkAt    time.Duration             // when to reconcile again if that is still current
}

func (vs *views) invalidateTargets() { vs.replan = true }

// viewMember is a member during one reconciliation.
type viewMember struct {
	state.MemberView // the next view
	*progress

	id      string
	was     state.MemberView   // the published view or, without one, the member's claims
	owned   state.PartitionSet // the held partitions that it has owner znodes for
	joining bool               // it has read no view with its current subscription
	nudge   bool               // it must rebalance even if its view stays the same

	outdated   int  // its claims of Assigned that predate the last event
	awaitsMore bool // its target has just gained a partition that another member has yet to release
}

// turnViews advances a group that the coordinator assigns, and proposes at most one command.
func (vs *views) turnViews() {
	if !vs.sched.mayPut() || vs.awaitsTakeover() {
		return
	}
	kafkaSide, epoch := vs.kafkaDigest()
	vs.replan = vs.replan || kafkaSide != vs.kafkaSide || epoch != vs.kafkaEpoch
	vs.kafkaEpoch = epoch
	if due := vs.replan || vs.sched.all || vs.checked != vs.gen.row || vs.checkAt <= vs.Now; !due {
		vs.sched.wake(vs.checkAt)
		return
	}
	vs.checked, vs.checkAt = vs.gen.row, core.Never
	members := vs.observeMembers()
	if vs.replan {
		vs.retarget(members, kafkaSide)
	}
	retargeted := slices.ContainsFunc(members, func(m *viewMember) bool { return !m.Target.Equal(m.was.Target) })
	newGeneration := vs.batch.since != core.Never || retargeted || vs.mode.assignors != predict.AssignorsOf(vs.gen.row)
	groupChanged := newGeneration && vs.groupChanged()
	for _, m := range members {
		vs.updateStall(m)
		// Its node notifies a member that may have given up, but only if it is connected now.
		m.nudge = m.nudge || groupChanged && (m.Stalled || m.Unfinished())
	}
	vs.reconcileMembers(members)

	cmd := &statepb.PublishViews{Group: vs.name, Views: vs.changedViews(members)}
	if vs.gen.row != nil {
		cmd.Generation, cmd.Revision = vs.gen.row.Number, vs.gen.row.Revision
	}
	kafkaSideChanged := false
	if vs.View.Level() >= state.GroupFactsLevel {
		cmd.KafkaSide, kafkaSideChanged = []byte(kafkaSide), vs.gen.row.HasViews() && vs.gen.row.KafkaSide != kafkaSide
	}
	if newGeneration {
		cmd.Next = vs.nextGeneration(members, kafkaSide)
	} else if vs.replan && !kafkaSideChanged {
		vs.replan = false
		vs.kafkaSide, vs.planned = kafkaSide, vs.mode.streams
		vs.assignor.TargetsStored(vs.name)
	}
	if newGeneration || kafkaSideChanged || len(cmd.Views) > 0 {
		vs.converged, vs.checkAt = false, vs.Now // Apply may reject it
		vs.sched.put(&statepb.Command{Level: feature.MemberViews, Body: &statepb.Command_PublishViews{PublishViews: cmd}})
		return
	}
	vs.completeViews(members)
	vs.sched.wake(vs.checkAt)
}

// groupChanged reports whether the next generation has other members than the published views, or a
// topic that has grown. On ZooKeeper, every member would get an event.
func (vs *views) groupChanged() bool {
	if !vs.gen.row.HasViews() {
		return false
	}
	grown := func(shown state.ShownTopic) bool {
		t, exists := vs.View.Topic(shown.Name)
		return exists && t.ID == shown.ID && t.Partitions > shown.Partitions
	}
	return !vs.gen.keepsViewMembers() || slices.ContainsFunc(vs.gen.row.Topics, grown)
}

// recheckAt schedules a reconciliation no later than at.
func (vs *views) recheckAt(at time.Duration) { vs.checkAt = min(vs.checkAt, at) }

// observeMembers returns the wanted members with their views and owner znodes.
func (vs *views) observeMembers() []*viewMember {
	maps.DeleteFunc(vs.progress, func(memberID string, _ *progress) bool { return !vs.live.regs[memberID].ok })
	var inherited map[string]map[string][]int32
	if !vs.gen.row.HasViews() {
		inherited = vs.View.Claimed(vs.name)
	}
	var members []*viewMember
	for _, memberID := range vs.live.want.members {
		if vs.progress[memberID] == nil {
			vs.progress[memberID] = newProgress()
		}
		m := &viewMember{id: memberID, progress: vs.progress[memberID], joining: vs.gen.shownKey(memberID) != vs.live.regs[memberID].key}
		owns := func(p state.TopicIDPartition) bool { return vs.View.ClaimOf(vs.name, memberID, p) != nil }
		if view := vs.gen.row.ViewOf(memberID); view != nil {
			m.was = *view
		} else {
			m.was.Assigned = filter(vs.partitionSet(inherited[memberID]), owns)
			m.was.Target, m.nudge = m.was.Assigned, m.joining || vs.gen.disputed
		}
		m.MemberView, m.owned = m.was, filter(union(m.was.Assigned, m.was.Revoking), owns)
		m.unreleased = count(m.Revoking, m.owned.Has)
		m.unclaimed = count(m.Assigned, func(p state.TopicIDPartition) bool {
			z := vs.View.ClaimOf(vs.name, memberID, p)
			if z != nil && z.Stat.Czxid <= m.Changed {
				m.outdated++
			}
			return (z == nil || z.Stat.Czxid <= m.Changed) && vs.topicName(p.Topic) != ""
		})
		members = append(members, m)
	}
	return members
}

func (vs *views) partitionSet(byName map[string][]int32) state.PartitionSet {
	var set state.PartitionSetBuilder
	for name, partitions := range byName {
		if t, ok := vs.View.Topic(name); ok {
			set.Add(t.ID, partitions...)
		}
	}
	return set.Set()
}

// reconcileMembers moves each member's view as far toward its target as the owner znodes allow.
func (vs *views) reconcileMembers(members []*viewMember) {
	held, early := map[state.TopicIDPartition]bool{}, vs.notYetNeeded(members)
	for _, m := range members {
		vs.revoke(m, early)
		union(m.Assigned, m.Revoking).Each(func(p state.TopicIDPartition, _ int32) { held[p] = true })
	}
	for _, m := range members {
		available := func(p state.TopicIDPartition) bool { return !held[p] && (vs.unowned(p) || vs.returnsToOwner(m, p)) }
		m.Assigned = union(m.Assigned, filter(m.Target, available))
		m.awaitsMore = count(m.Target, func(p state.TopicIDPartition) bool { return held[p] && !m.Assigned.Has(p) && !m.was.Target.Has(p) }) > 0
	}
}

// awaitsTakeover reports whether the coordinator is about to take over from a classic group's leader. A
// member that joined before that would start without a share.
func (vs *views) awaitsTakeover() bool {
	head, ok := vs.View.Group(vs.name)
	if !ok || head.Consumer || vs.batch.since == core.Never || vs.others.GaveUp(vs.name, vs.batch.since+maxDelay) {
		return false
	}
	vs.sched.wake(vs.batch.since + maxDelay)
	return true
}

// notYetNeeded returns the targets of the members that own nothing and wait for a Kafka-protocol member.
func (vs *views) notYetNeeded(members []*viewMember) (early state.PartitionSet) {
	head, ok := vs.View.Group(vs.name)
	isHeld := func(p state.TopicIDPartition) bool { return ok && head.Holder(p.Topic, p.Partition) != nil }
	for _, m := range members {
		if len(m.owned) == 0 && count(m.Target, isHeld) > 0 {
			early = union(early, m.Target)
		}
	}
	return early
}

// revoke takes the partitions out of a member's view that its target lacks, and ends the revocations
// that it has acknowledged. The member continues to read those in early.
func (vs *views) revoke(m *viewMember, early state.PartitionSet) {
	stays := func(p state.TopicIDPartition) bool { return m.Target.Has(p) || early.Has(p) && m.was.Assigned.Has(p) }
	unclaimedSurplus := func(p state.TopicIDPartition) bool {
		return !stays(p) && !m.owned.Has(p) && vs.topicName(p.Topic) != ""
	}
	mayClaimSurplus := !m.joining && count(m.Assigned, unclaimedSurplus) > 0
	if mayClaimSurplus {
		m.surplusSince = min(m.surplusSince, vs.Now)
		dropAt := m.surplusSince + claimGrace
		if m.Stalled || m.unreleased > 0 || m.outdated > 0 {
			dropAt = m.surplusSince + shortClaimGrace
		}
		if mayClaimSurplus = vs.Now < dropAt; mayClaimSurplus {
			vs.recheckAt(dropAt)
		}
	}
	if !mayClaimSurplus {
		m.surplusSince = core.Never
	}
	holds := union(m.Assigned, filter(m.Revoking, m.owned.Has))
	m.Revoking = filter(holds, func(p state.TopicIDPartition) bool { return !stays(p) && m.owned.Has(p) })
	m.Assigned = filter(holds, func(p state.TopicIDPartition) bool {
		// A classic member can take a partition while its holder is unregistered. If the holder returns
		// with its view, it can never claim the partition, and the view would block the group's conversion.
		lost := !m.owned.Has(p) && vs.View.Holding(vs.name, vs.topicName(p.Topic), p.Partition).ByMember()
		return !lost && (stays(p) || mayClaimSurplus && unclaimedSurplus(p))
	})
}

// unowned reports whether a partition exists, and has neither an owner znode nor a Kafka-protocol holder.
func (vs *views) unowned(p state.TopicIDPartition) bool {
	topic := vs.topicName(p.Topic)
	has := vs.View.Holding(vs.name, topic, p.Partition)
	return topic != "" && has.Owner == nil && !has.ByMember()
}

// returnsToOwner reports whether the next generation reveals a recreated partition whose owner znode the
// member has kept from the deleted topic. The member need not release that first, which a 0.8.1 consumer
// does only after it has read its view. Below state.GroupFactsLevel, the start offset waits for the release.
func (vs *views) returnsToOwner(m *viewMember, p state.TopicIDPartition) bool {
	topic := vs.topicName(p.Topic)
	shown, _ := vs.gen.row.Topic(topic)
	wasAbsent := shown.Partitions == 0
	return wasAbsent && vs.View.Level() >= state.GroupFactsLevel &&
		vs.View.ClaimOf(vs.name, m.id, p) != nil && !vs.View.Holding(vs.name, topic, p.Partition).ByMember()
}

// changedViews returns the views that differ from the published ones.
func (vs *views) changedViews(members []*viewMember) (changed []*statepb.MemberView) {
	message := func(set state.PartitionSet) (out []*statepb.TopicPartitions) {
		for _, t := range set {
			out = append(out, &statepb.TopicPartitions{TopicId: t.TopicID[:], Partitions: t.Partitions})
		}
		return out
	}
	newTopics := vs.newTopics()
	for _, m := range members {
		// As on Kafka, the deletion of a topic is no reason to rebalance.
		remaining := filter(m.was.Assigned, func(p state.TopicIDPartition) bool { return vs.topicName(p.Topic) != "" })
		rebalances := m.nudge || m.awaitsMore || !m.Assigned.Equal(remaining)
		same := !rebalances && m.Assigned.Equal(m.was.Assigned) && m.Revoking.Equal(m.was.Revoking) && m.Target.Equal(m.was.Target) && m.Stalled == m.was.Stalled
		if same && vs.gen.row.ViewOf(m.id) != nil {
			continue
		}
		seesNewTopic := slices.ContainsFunc(newTopics, func(topic string) bool { return vs.mode.streams[m.id][topic] > 0 })
		changed = append(changed, &statepb.MemberView{Id: m.id, Assigned: message(m.Assigned), Revoking: message(m.Revoking),
			Target: message(m.Target), Stalled: m.Stalled, Rebalances: rebalances, SeesNewTopic: !m.nudge && seesNewTopic})
	}
	return changed
}

// newTopics returns the topics that the next generation reveals.
func (vs *views) newTopics() []string {
	return slices.DeleteFunc(slices.Clone(vs.live.want.topics), func(name string) bool {
		shown, _ := vs.gen.row.Topic(name)
		if shown.Partitions > 0 {
			return true
		}
		_, exists := vs.View.Topic(name)
		return !exists
	})
}

// nextGeneration builds the generation that carries new targets.
func (vs *views) nextGeneration(members []*viewMember, kafkaSide string) *statepb.PublishGeneration {
	switch {
	case len(vs.batch.why) > 0:
	case kafkaSide != vs.kafkaSide:
		vs.batch.addReason("members", "the group's Kafka-protocol members changed")
	case vs.batch.since == core.Never:
		vs.batch.addReason("members", "the members, their assignor or their ACLs changed")
	}
	record := vs.batch.explanation(false)
	if vs.KeepsHistory() {
		record.Moved = vs.moves(members)
	}
	vs.batch.markReported()
	return &statepb.PublishGeneration{Members: vs.live.want.members, Topics: vs.live.want.topics, AllTopics: vs.live.want.all, Strategy: int32(vs.mode.assignors), Rebalance: record}
}

// completeViews closes the generation's history entry once every member has claimed its target, or
// after CompleteWithin. Reconciliation continues either way.
func (vs *views) completeViews(members []*viewMember) {
	late := slices.IndexFunc(members, func(m *viewMember) bool { return !m.acknowledged() })
	if late < 0 {
		late = slices.IndexFunc(members, func(m *viewMember) bool { return !m.Assigned.Equal(m.Target) })
	}
	vs.converged = late < 0
	waitedFor := vs.gen.claimedBy
	switch {
	case vs.gen.row.Complete:
		return
	case !vs.converged && vs.Now < vs.gen.began+CompleteWithin:
		vs.recheckAt(vs.gen.began + CompleteWithin)
		return
	case !vs.converged:
		waitedFor = state.Clip(members[late].id) + ", which has not reached its assignment"
	}
	vs.recheckAt(vs.Now) // Apply may reject it
	vs.sched.put(&statepb.Command{Body: &statepb.Command_CompleteGeneration{CompleteGeneration: &statepb.CompleteGeneration{Group: vs.name,
		Generation: vs.gen.row.Number, Rebalance: &statepb.Rebalance{WaitedMs: (vs.Now - vs.gen.began).Milliseconds(), WaitedFor: waitedFor, Holds: vs.requests.gatesUsed()}}}})
}
