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

// views is the in-memory state for a group's member views. The assignments are in state.Legacy.
type views struct {
	assignors     predict.Assignors // that the members may be configured with
	nonconforming string            // see state.Legacy
	nonconformity string            // what that member did, as the predicate of a sentence
	progress      map[string]*progress
	converged     bool // every member has claimed its target

	replan    bool                      // the targets must be recomputed
	kafkaSide string                    // Groups.kafkaSide when they last were
	planned   map[string]map[string]int // mode.streams at that time, or nil
	checked   *state.Legacy             // the row that the last reconciliation saw
	checkAt   time.Duration             // when to reconcile again if that is still current
}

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
func (c *Groups) turnViews(g *group) {
	if !c.mayPut(g) {
		return
	}
	kafkaSide := c.kafkaSide(g)
	g.replan = g.replan || kafkaSide != g.kafkaSide
	if due := g.replan || g.all || g.checked != g.row || g.checkAt <= c.Now; !due {
		g.wake(g.checkAt)
		return
	}
	g.checked, g.checkAt = g.row, core.Never
	members := c.observeMembers(g)
	if g.replan {
		c.retarget(g, members, kafkaSide != "")
	}
	retargeted := slices.ContainsFunc(members, func(m *viewMember) bool { return !m.Target.Equal(m.was.Target) })
	newGeneration := g.since != core.Never || retargeted || g.assignors != predict.AssignorsOf(g.row)
	groupChanged := newGeneration && c.groupChanged(g)
	for _, m := range members {
		c.updateStall(g, m)
		// Its node notifies a member that may have given up, but only if it is connected now.
		m.nudge = m.nudge || groupChanged && m.Stalled
	}
	c.reconcileMembers(g, members)

	cmd := &statepb.PublishViews{Group: g.name, Views: c.changedViews(g, members)}
	if g.row != nil {
		cmd.Generation, cmd.Revision = g.row.Number, g.row.Revision
	}
	if newGeneration {
		cmd.Next = c.nextGeneration(g, members, kafkaSide)
	} else {
		g.replan, g.kafkaSide, g.planned = false, kafkaSide, g.streams
	}
	if newGeneration || len(cmd.Views) > 0 {
		g.converged, g.checkAt = false, c.Now // Apply may reject it
		c.put(g, &statepb.Command{Level: state.Release04Level, Body: &statepb.Command_PublishViews{PublishViews: cmd}})
		return
	}
	c.completeViews(g, members)
	g.wake(g.checkAt)
}

// groupChanged reports whether the next generation has other members than the published views, or a
// topic that has grown. On ZooKeeper, every member would get an event.
func (c *Groups) groupChanged(g *group) bool {
	if !g.row.HasViews() {
		return false
	}
	grown := func(shown state.ShownTopic) bool {
		t, exists := c.View.Topic(shown.Name)
		return exists && t.ID == shown.ID && t.Partitions > shown.Partitions
	}
	return !g.keepsViewMembers() || slices.ContainsFunc(g.row.Topics, grown)
}

// recheckAt schedules a reconciliation no later than at.
func (g *group) recheckAt(at time.Duration) { g.checkAt = min(g.checkAt, at) }

// observeMembers returns g.want.members with their views and owner znodes.
func (c *Groups) observeMembers(g *group) []*viewMember {
	maps.DeleteFunc(g.progress, func(memberID string, _ *progress) bool { return !g.regs[memberID].ok })
	var inherited map[string]map[string][]int32
	if !g.row.HasViews() {
		inherited = c.View.Claimed(g.name)
	}
	var members []*viewMember
	for _, memberID := range g.want.members {
		if g.progress[memberID] == nil {
			g.progress[memberID] = newProgress()
		}
		m := &viewMember{id: memberID, progress: g.progress[memberID], joining: g.shownKey(memberID) != g.regs[memberID].key}
		owns := func(p state.TopicIDPartition) bool { return c.View.ClaimOf(g.name, memberID, p) != nil }
		if view := g.row.ViewOf(memberID); view != nil {
			m.was = *view
		} else {
			m.was.Assigned = filter(c.partitionSet(inherited[memberID]), owns)
			m.was.Target, m.nudge = m.was.Assigned, m.joining || g.disputed
		}
		m.MemberView, m.owned = m.was, filter(union(m.was.Assigned, m.was.Revoking), owns)
		m.unreleased = count(m.Revoking, m.owned.Has)
		m.unclaimed = count(m.Assigned, func(p state.TopicIDPartition) bool {
			z := c.View.ClaimOf(g.name, memberID, p)
			if z != nil && z.Stat.Czxid <= m.Changed {
				m.outdated++
			}
			return (z == nil || z.Stat.Czxid <= m.Changed) && c.topicName(p.Topic) != ""
		})
		members = append(members, m)
	}
	return members
}

func (c *Groups) partitionSet(byName map[string][]int32) state.PartitionSet {
	var set state.PartitionSetBuilder
	for name, partitions := range byName {
		if t, ok := c.View.Topic(name); ok {
			set.Add(t.ID, partitions...)
		}
	}
	return set.Set()
}

// reconcileMembers moves each member's view as far toward its target as the owner znodes allow.
func (c *Groups) reconcileMembers(g *group, members []*viewMember) {
	held := map[state.TopicIDPartition]bool{}
	for _, m := range members {
		c.revoke(g, m)
		union(m.Assigned, m.Revoking).Each(func(p state.TopicIDPartition, _ int32) { held[p] = true })
	}
	for _, m := range members {
		m.Assigned = union(m.Assigned, filter(m.Target, func(p state.TopicIDPartition) bool { return !held[p] && c.unowned(g, p) }))
		m.awaitsMore = count(m.Target, func(p state.TopicIDPartition) bool { return held[p] && !m.Assigned.Has(p) && !m.was.Target.Has(p) }) > 0
	}
}

// revoke takes the partitions out of a member's view that its target lacks, and ends the revocations
// that it has acknowledged.
func (c *Groups) revoke(g *group, m *viewMember) {
	unclaimedSurplus := func(p state.TopicIDPartition) bool {
		return !m.Target.Has(p) && !m.owned.Has(p) && c.topicName(p.Topic) != ""
	}
	mayClaimSurplus := !m.joining && count(m.Assigned, unclaimedSurplus) > 0
	if mayClaimSurplus {
		m.surplusSince = min(m.surplusSince, c.Now)
		dropAt := m.surplusSince + claimGrace
		if m.Stalled || m.unreleased > 0 || m.outdated > 0 {
			dropAt = m.surplusSince + shortClaimGrace
		}
		if mayClaimSurplus = c.Now < dropAt; mayClaimSurplus {
			g.recheckAt(dropAt)
		}
	}
	if !mayClaimSurplus {
		m.surplusSince = core.Never
	}
	holds := union(m.Assigned, filter(m.Revoking, m.owned.Has))
	m.Revoking = filter(holds, func(p state.TopicIDPartition) bool { return !m.Target.Has(p) && m.owned.Has(p) })
	m.Assigned = filter(holds, func(p state.TopicIDPartition) bool {
		// A classic member can take a partition while its holder is unregistered. If the holder returns
		// with its view, it can never claim the partition, and the view would block the group's conversion.
		lost := !m.owned.Has(p) && c.View.Holding(g.name, c.topicName(p.Topic), p.Partition).ByMember()
		return !lost && (m.Target.Has(p) || mayClaimSurplus && unclaimedSurplus(p))
	})
}

// unowned reports whether a partition exists, and has neither an owner znode nor a Kafka-protocol holder.
func (c *Groups) unowned(g *group, p state.TopicIDPartition) bool {
	topic := c.topicName(p.Topic)
	has := c.View.Holding(g.name, topic, p.Partition)
	return topic != "" && has.Owner == nil && !has.ByMember()
}

// changedViews returns the views that differ from the published ones.
func (c *Groups) changedViews(g *group, members []*viewMember) (changed []*statepb.MemberView) {
	message := func(set state.PartitionSet) (out []*statepb.TopicPartitions) {
		for _, t := range set {
			out = append(out, &statepb.TopicPartitions{TopicId: t.TopicID[:], Partitions: t.Partitions})
		}
		return out
	}
	newTopics := c.newTopics(g)
	for _, m := range members {
		// As on Kafka, the deletion of a topic is no reason to rebalance.
		remaining := filter(m.was.Assigned, func(p state.TopicIDPartition) bool { return c.topicName(p.Topic) != "" })
		rebalances := m.nudge || m.awaitsMore || !m.Assigned.Equal(remaining)
		same := !rebalances && m.Assigned.Equal(m.was.Assigned) && m.Revoking.Equal(m.was.Revoking) && m.Target.Equal(m.was.Target) && m.Stalled == m.was.Stalled
		if same && g.row.ViewOf(m.id) != nil {
			continue
		}
		seesNewTopic := slices.ContainsFunc(newTopics, func(topic string) bool { return g.streams[m.id][topic] > 0 })
		changed = append(changed, &statepb.MemberView{Id: m.id, Assigned: message(m.Assigned), Revoking: message(m.Revoking),
			Target: message(m.Target), Stalled: m.Stalled, Rebalances: rebalances, SeesNewTopic: !m.nudge && seesNewTopic})
	}
	return changed
}

// newTopics returns the topics that the next generation reveals.
func (c *Groups) newTopics(g *group) []string {
	return slices.DeleteFunc(slices.Clone(g.want.topics), func(name string) bool {
		shown, _ := g.row.Topic(name)
		if shown.Partitions > 0 {
			return true
		}
		_, exists := c.View.Topic(name)
		return !exists
	})
}

// nextGeneration builds the generation that carries new targets.
func (c *Groups) nextGeneration(g *group, members []*viewMember, kafkaSide string) *statepb.PublishGeneration {
	switch {
	case len(g.why) > 0:
	case kafkaSide != g.kafkaSide:
		g.addReason("members", "the group's Kafka-protocol members changed")
	case g.since == core.Never:
		g.addReason("members", "the members, their assignor or their ACLs changed")
	}
	record := c.explanation(g, false)
	if c.KeepsHistory() {
		record.Moved = c.moves(g, members)
	}
	g.reported = len(g.why)
	return &statepb.PublishGeneration{Members: g.want.members, Topics: g.want.topics, AllTopics: g.want.all, Strategy: int32(g.assignors), Rebalance: record}
}

// completeViews closes the generation's history entry once every member has claimed its target, or
// after CompleteWithin. Reconciliation continues either way.
func (c *Groups) completeViews(g *group, members []*viewMember) {
	late := slices.IndexFunc(members, func(m *viewMember) bool { return !m.acknowledged() })
	if late < 0 {
		late = slices.IndexFunc(members, func(m *viewMember) bool { return !m.Assigned.Equal(m.Target) })
	}
	g.converged = late < 0
	waitedFor := g.claimedBy
	switch {
	case g.row.Complete:
		return
	case !g.converged && c.Now < g.began+CompleteWithin:
		g.recheckAt(g.began + CompleteWithin)
		return
	case !g.converged:
		waitedFor = state.Clip(members[late].id) + ", which has not reached its assignment"
	}
	g.recheckAt(c.Now) // Apply may reject it
	c.put(g, &statepb.Command{Body: &statepb.Command_CompleteGeneration{CompleteGeneration: &statepb.CompleteGeneration{Group: g.name,
		Generation: g.row.Number, Rebalance: &statepb.Rebalance{WaitedMs: (c.Now - g.began).Milliseconds(), WaitedFor: waitedFor, Holds: g.gatesUsed()}}}})
}
