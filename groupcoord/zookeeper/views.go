package zookeeper

import (
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/reconcile"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Members with their own views are reconciled like those of a KIP-848 group. A generation is the group
// epoch, a member's owner znodes are the partitions that its heartbeat would report, and its view is
// the response.
//
// A JVM consumer releases all its partitions in each rebalance, so its owner znodes are a valid report
// only once it has claimed its whole view. Until then the view stays as it is, unless the member stalls.

const (
	// grantWindow is how long a released partition waits for others that the same member is about to
	// get, so that the member rebalances once.
	grantWindow = 200 * time.Millisecond
	// staleViewPause is the back-off after Apply has rejected views because a member claimed or released.
	staleViewPause = 10 * time.Millisecond
)

// views is the in-memory state for a group's member views. The assignments are in state.Legacy.
type views struct {
	assignors     predict.Assignors // that the members may be configured with
	nonconforming string            // see state.Legacy
	progress      map[string]*progress
	converged     bool // every member has claimed its target

	replan    bool          // the targets must be recomputed
	kafkaSide string        // Groups.kafkaSide when they last were
	checked   *state.Legacy // the row that the last reconciliation saw
	checkAt   time.Duration // when to reconcile again if that is still current

	joinedAt  time.Duration // time of the latest join, or 0
	revokeAt  time.Duration // revocations wait for more joins until then
	burstEnds time.Duration // upper limit of revokeAt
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
	reasons := c.updateStalls(g, members)
	if g.replan || len(reasons) > 0 {
		c.retarget(g, members)
	}
	retargeted := slices.ContainsFunc(members, func(m *viewMember) bool { return !m.Target.Equal(m.was.Target) })
	newGeneration := g.since != core.Never || retargeted || len(reasons) > 0 || g.assignors != predict.AssignorsOf(g.row)
	if newGeneration && kafkaSide != g.kafkaSide && len(g.why) == 0 {
		reasons = append(reasons, reason{"members", "the group's Kafka-protocol members changed"})
	}
	c.reconcileMembers(g, members)

	cmd := &statepb.PublishViews{Group: g.name, Views: c.changedViews(g, members)}
	if g.row != nil {
		cmd.Generation, cmd.Revision = g.row.Number, g.row.Revision
	}
	if newGeneration {
		cmd.Next = c.nextGeneration(g, members, reasons)
	} else {
		g.replan, g.kafkaSide = false, kafkaSide
	}
	if newGeneration || len(cmd.Views) > 0 {
		g.converged, g.checkAt = false, c.Now // Apply may reject it
		c.put(g, &statepb.Command{Level: state.Release04Level, Body: &statepb.Command_PublishViews{PublishViews: cmd}})
		return
	}
	c.completeViews(g, members)
	g.wake(g.checkAt)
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

// reconcileMembers moves each member one step toward its target.
func (c *Groups) reconcileMembers(g *group, members []*viewMember) {
	held, revoking := map[state.TopicIDPartition]bool{}, map[state.TopicIDPartition]bool{}
	for _, m := range members {
		if m.unreleased == 0 { // the next owner need not wait until this one has claimed the rest again
			m.Revoking = nil
		}
		if m.Stalled || m.joining {
			m.Assigned = filter(m.Assigned, func(p state.TopicIDPartition) bool { return m.Target.Has(p) || m.owned.Has(p) })
		}
		// A classic member can take a partition while its holder is unregistered. If the holder returns
		// with its view, it can never claim the partition, and the view would block the group's conversion.
		m.Assigned = filter(m.Assigned, func(p state.TopicIDPartition) bool {
			return m.owned.Has(p) || !c.View.Holding(g.name, c.topicName(p.Topic), p.Partition).ByMember()
		})
		m.Assigned.Each(func(p state.TopicIDPartition, _ int32) { held[p] = true })
		m.Revoking.Each(func(p state.TopicIDPartition, _ int32) { held[p], revoking[p] = true, true })
	}
	free := func(p state.TopicIDPartition) bool { return !held[p] && c.unowned(g, p) }
	for _, m := range members {
		reported := m.unclaimed == 0 || m.Stalled || m.joining
		if !reported || m.Assigned.Equal(m.Target) {
			m.grantBy = core.Never
			continue
		}
		if at := c.stepAt(g, m, free, revoking); at > c.Now {
			g.recheckAt(at)
			continue
		}
		current := &state.ConsumerMember{State: state.MemberUnreleased, Assigned: m.Assigned, Revoking: m.Revoking, Target: m.Target}
		if len(m.Revoking) > 0 {
			current.State = state.MemberUnrevoked
		}
		const noEpoch = -1 // these members commit without one
		next := reconcile.Step(current, noEpoch, m.owned, true, free)
		m.Assigned, m.Revoking = next.Assigned, next.Revoking
	}
}

// unowned reports whether a partition exists, and has neither an owner znode nor a Kafka-protocol holder.
func (c *Groups) unowned(g *group, p state.TopicIDPartition) bool {
	topic := c.topicName(p.Topic)
	has := c.View.Holding(g.name, topic, p.Partition)
	return topic != "" && has.Owner == nil && !has.ByMember()
}

// stepAt returns when a member's view should change, so that changes close together cause one rebalance.
func (c *Groups) stepAt(g *group, m *viewMember, free func(state.TopicIDPartition) bool, revoking map[state.TopicIDPartition]bool) time.Duration {
	if count(m.Target, free) == 0 {
		m.grantBy = core.Never
		return g.revokeAt
	}
	moreToCome := count(m.Target, func(p state.TopicIDPartition) bool { return revoking[p] }) > 0
	if m.joining || !moreToCome {
		return c.Now
	}
	m.grantBy = min(m.grantBy, c.Now+grantWindow)
	return m.grantBy
}

// noteJoin defers revocations during a burst of joins. That interrupts nobody: the registrations return,
// and the owners keep reading.
func (c *Groups) noteJoin(g *group) {
	if inBurst := g.joinedAt != 0 && c.Now < g.joinedAt+settleInBurst; inBurst {
		if g.revokeAt <= c.Now {
			g.burstEnds = c.Now + maxDelay
		}
		g.revokeAt = min(c.Now+settleInBurst, g.burstEnds)
	}
	g.joinedAt = c.Now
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
		rebalances := m.nudge || !m.Assigned.Equal(m.was.Assigned)
		same := !rebalances && m.Revoking.Equal(m.was.Revoking) && m.Target.Equal(m.was.Target) && m.Stalled == m.was.Stalled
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

// nextGeneration builds the generation that carries new targets. reasons are those not yet in g.why.
func (c *Groups) nextGeneration(g *group, members []*viewMember, reasons []reason) *statepb.PublishGeneration {
	if g.since == core.Never && len(reasons) == 0 {
		reasons = []reason{{"members", "the members, their assignor or their ACLs changed"}}
	}
	for _, r := range reasons {
		if !slices.Contains(g.why, r) {
			g.addReason(r.cause, r.text)
		}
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
