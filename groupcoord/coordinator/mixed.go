package coordinator

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/sticky"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A mixed group has both ZooKeeper-based consumers ("consumers" in this file) and Kafka-protocol
// members ("members"). Consumers compute their own assignment from the published member list, to
// which the coordinator adds placeholders. It assigns the placeholders' partitions to the members,
// as in any consumer group.
//
// Partitions move between the two sides in three steps, each derived from the metadata:
//
//	revoke   members' targets shrink to what the next list leaves them (Partitions)
//	publish  the next list is published once members have revoked the rest (HaveRevoked)
//	assign   members get what the published list leaves, once no consumer owns it (Free)
//
// Exclusive ownership does not depend on these steps. Apply rejects a claim of a member's
// partition, and an assignment of a partition with an owner znode or reservation.
//
// A plan (mixed_plan.go) holds the placeholders and two layouts, which say what the published and the
// next member list leave to the members. With member views, each consumer instead reads a list that has
// only itself, and the coordinator assigns both sides (package zookeeper). The sides are unrelated if they
// share no topic.
//
// A group has two rows in the metadata: View.Group has the members, and its flag Consumer means KIP-848's server-side
// assignment. View.ZooKeeperGroup has the consumers' published member list, also called a generation.

// mixedGroups connects the two sides by implementing group.Others and zookeeper.KafkaMembers. Every method that
// consults the plan may recompute it, and may schedule an evaluation.
type mixedGroups struct {
	*Coordinator
	plans                 map[string]*plan  // latest plan, by group
	requestedPlaceholders map[string]string // digest of the placeholders last requested, by group
	evaluatedPlans        map[string]*plan  // plan at the last evaluation, for each group that is or was mixed

	// divisions has the Kafka-protocol members' part of the latest assignment, for each mixed group with
	// member views. A new coordinator rebuilds it from the stored targets.
	divisions map[string]sticky.Shared

	due map[string]time.Duration // when a group needs an evaluation although nothing has changed

	arriving core.KafkaRequest // being dispatched, so its subscription is not in the group yet; or zero
}

func newMixedGroups(of *Coordinator) *mixedGroups {
	return &mixedGroups{
		Coordinator:           of,
		plans:                 map[string]*plan{},
		requestedPlaceholders: map[string]string{},
		evaluatedPlans:        map[string]*plan{},
		divisions:             map[string]sticky.Shared{},
		due:                   map[string]time.Duration{},
	}
}

// hasConsumers reports whether a group has live or still published consumers, or reservations.
func (c *mixedGroups) hasConsumers(group string) bool {
	if c.View.HasConsumers(group) {
		return true
	}
	row, ok := c.View.ZooKeeperGroup(group)
	if !ok {
		return false
	}
	isConsumer := func(m *state.Shown) bool { return !m.Placeholder }
	return len(row.Reserved) > 0 || !row.Withdrawn && slices.ContainsFunc(row.Members, isConsumer)
}

// consumersGone reports whether no consumer is registered or holds a partition. Unlike
// hasConsumers, it does not wait for the empty generation.
func (c *mixedGroups) consumersGone(group string) bool {
	if c.View.HasConsumers(group) {
		return false
	}
	row, _ := c.View.ZooKeeperGroup(group)
	return !c.hasConsumers(group) || len(row.Reserved) == 0 && len(c.View.Claimed(group)) == 0
}

// Partitions implements group.Others. It returns the partitions of t that the members may have as targets.
func (c *mixedGroups) Partitions(group string, t *state.Topic) []int32 {
	all := state.AllPartitions(t.Partitions)
	if !c.hasConsumers(group) {
		return all
	}
	p := c.plan(group)
	if p.key.memberViews {
		return c.leftByViews(group, t)
	}
	return slices.DeleteFunc(all, func(n int32) bool { return !p.next.Leaves(t.Name, n) })
}

// Free implements group.Others. It reports whether the consumers neither hold a partition nor will claim it.
func (c *mixedGroups) Free(group string, t id.TopicID, partition int32) bool {
	topic := c.TopicName(t)
	if !c.hasConsumers(group) && !c.View.HasOwners(group) {
		return true
	}
	if has := c.View.Holding(group, topic, partition); c.View.BindsMembers(has.Owner) || has.Reserved != nil {
		return false
	}
	if row, _ := c.View.ZooKeeperGroup(group); row.Holder(state.TopicIDPartition{Topic: t, Partition: partition}) != nil {
		return false
	}
	p := c.plan(group)
	return p.published.Leaves(topic, partition) && p.next.Leaves(topic, partition)
}

// Refusal implements group.Others. It applies only to the first member that shares a topic with the
// consumers: after that, incompatible consumers are rejected instead.
func (c *mixedGroups) Refusal(group string) string {
	if !c.hasConsumers(group) {
		return ""
	}
	// An obstacle rules out a mixed group: the consumers' assignment is unpredictable, or the barrier gate is off.
	why := c.obstacle(group)
	if why == "" || c.unrelated(group) {
		return ""
	}
	// A member that shares a topic was admitted earlier, so the obstacle does not keep out further ones.
	if stored := c.storedSubscribers(group); len(stored) > 0 && c.sharesTopic(group, stored) {
		return ""
	}
	return why
}

// Assigns implements group.Others. It reports whether the consumers make server-side assignment necessary.
func (c *mixedGroups) Assigns(group string) bool {
	if c.consumersGone(group) || c.unrelated(group) {
		return false
	}
	row, ok := c.View.Group(group)
	alreadyAssigns := ok && row.Consumer && len(row.Members) > 0
	return alreadyAssigns || c.obstacle(group) == ""
}

// SharePartitions implements zookeeper.KafkaMembers. It reports whether placeholders are requested for the group.
func (c *mixedGroups) SharePartitions(group string) bool { return c.requestedPlaceholders[group] != "" }

// Placeholders implements zookeeper.KafkaMembers.
func (c *mixedGroups) Placeholders(group string) []*statepb.Placeholder {
	if !c.View.HasConsumers(group) || len(c.readers(group).ByTopic) == 0 {
		return nil
	}
	return placeholderMessages(c.plan(group).placeholders)
}

func placeholderMessages(placeholders []predict.Member) []*statepb.Placeholder {
	var out []*statepb.Placeholder
	for i, p := range placeholders {
		if i > 0 && len(p.Streams) == len(placeholders[i-1].Streams) { // a subset of the previous one's topics
			out = append(out, &statepb.Placeholder{Id: p.ID, Topics: out[i-1].Topics})
		} else {
			out = append(out, &statepb.Placeholder{Id: p.ID, Topics: slices.Sorted(maps.Keys(p.Streams))})
		}
	}
	return out
}

// Assignors implements zookeeper.KafkaMembers.
func (c *mixedGroups) Assignors(group string) int32 { return int32(c.plan(group).assignors) }

// HaveRevoked implements zookeeper.KafkaMembers. As in Kafka, a slow member has its whole rebalance timeout to
// revoke before it is removed. Publishing sooner would make consumers exhaust their claim attempts.
//
// It reports whether the next member list may be published, because no member holds a partition that it gives to
// the consumers. until limits only the wait for a classic group, whose assignment is unknown.
func (c *mixedGroups) HaveRevoked(group string, until time.Duration) bool {
	row, ok := c.View.Group(group)
	if !ok || len(row.Members) == 0 {
		return true
	}
	if row.Consumer {
		return !c.keeps(row, &c.plan(group).next)
	}
	return c.Now >= until || c.consumersGone(group) || c.unrelated(group) // still a classic group, assigned by its leader
}

// AwaitsRejoin implements sticky.GroupAssignor.
//
// It reports whether a classic member must still rejoin to receive partitions of its target, while some member has
// an assignment.
func (c *mixedGroups) AwaitsRejoin(group string) bool {
	row, ok := c.View.Group(group)
	holds := func(m *state.Member) bool { return len(m.Consumer.Assigned) > 0 }
	isBehind := func(m *state.Member) (gains bool) {
		if m.Classic() && m.Consumer.Epoch < row.Generation {
			m.Consumer.Target.Each(func(p state.TopicIDPartition, _ int32) { gains = gains || !m.Consumer.Assigned.Has(p) })
		}
		return gains
	}
	return ok && row.Consumer && slices.ContainsFunc(row.Members, isBehind) && slices.ContainsFunc(row.Members, holds)
}

// keeps reports whether a member still holds a partition that l gives to the consumers.
func (c *mixedGroups) keeps(row *state.Group, l *predict.Layout) bool {
	for _, m := range row.Members {
		if m.Consumer == nil {
			return true
		}
		kept := false
		look := func(p state.TopicIDPartition, _ int32) {
			if t := c.TopicName(p.Topic); t != "" && !l.Leaves(t, p.Partition) {
				kept = true
			}
		}
		m.Consumer.Assigned.Each(look)
		m.Consumer.Revoking.Each(look)
		if kept {
			return true
		}
	}
	return false
}

// FallsToPlaceholder implements zookeeper.KafkaMembers.
func (c *mixedGroups) FallsToPlaceholder(group, topic string, partition int32) bool {
	if row, _ := c.View.ZooKeeperGroup(group); !row.Placeholders() {
		return false // fast path: this is called for every partition
	}
	return c.plan(group).published.FallsToPlaceholder(topic, partition)
}

// ConsumerRefusal implements zookeeper.KafkaMembers. It returns why a consumer may not register beside the
// members, or "".
func (c *mixedGroups) ConsumerRefusal(group, memberID string, reg state.Registration) string {
	if c.View.SidesSeparate(group) { // the registration was planned before they were separated
		return ""
	}
	g := c.All[group]
	row, _ := c.View.Group(group)
	hasMembers := row != nil && len(row.Members) > 0
	if !hasMembers && (g == nil || !g.Joining()) {
		return ""
	}
	all := []predict.Consumer{{ID: memberID, Registration: reg}}
	if c.unrelated(group, all...) {
		return ""
	}
	c.View.Members(group, func(other string, z *state.Znode) bool {
		if reg, ok := c.zookeeper.Registration(group, other, z); ok && other != memberID {
			all = append(all, predict.Consumer{ID: other, Registration: reg})
		}
		return true
	})
	_, err := predict.MembersOf(all, nil)
	if err = cmp.Or(err, c.tooCostly(all)); err != nil {
		return "the group has Kafka-protocol members, and " + err.Error()
	}
	g = c.Get(group)
	switch {
	case len(g.Members())+len(g.Joins) == 0: // consumer protocol members are joining
		return ""
	case g.IsConsumer():
		if !c.View.GateOn(group, state.GateBarrier) {
			return fmt.Sprintf("the group has Kafka-protocol members, and its gate %q is off", state.GateBarrier)
		}
		return ""
	case g.ProtocolType() != "consumer":
		return fmt.Sprintf("the group has members with protocol type %q", state.Clip(g.ProtocolType()))
	}
	if e, why := c.migration.RefuseUpgrade(g); e != nil {
		return why
	}
	return ""
}

// load evaluates every group at the start of a term.
func (c *mixedGroups) load() {
	c.zookeeper.ReadersDigest = func(group string) string { return c.readers(group).Digest }
	c.zookeeper.Covering = func(group string) []*statepb.Placeholder { return placeholderMessages(c.plan(group).covering) }
	c.View.Groups(func(row *state.Group) bool {
		c.evaluate(row.Name)
		return true
	})
}

// changed handles applied changes. It must run after the protocols have seen them.
func (c *mixedGroups) changed(changes []state.Change) {
	touched := map[string]bool{}
	clusterConfigChanged := false
	touchMixed := func(groups ...string) {
		for _, group := range groups {
			if _, mixed := c.evaluatedPlans[group]; mixed {
				touched[group] = true
			}
		}
	}
	for i := range changes {
		switch ch := &changes[i]; ch.Kind {
		case state.ZnodeCreated, state.ZnodeDeleted, state.ZnodeData:
			if strings.HasPrefix(ch.Path, "/consumers/") {
				p := state.ParsePath(ch.Path)
				groupDeleted := ch.Kind == state.ZnodeDeleted && p.Kind == state.PathGroupDir && ch.Path == state.GroupDir(p.Group)
				if groupDeleted || p.Kind == state.PathMember || p.Kind == state.PathOwner {
					touched[p.Group] = true
				}
			}
		case state.GroupChanged, state.GenerationShown:
			touched[ch.Group] = true
		case state.TopicCreated, state.TopicDeleted, state.TopicGrown:
			if len(c.evaluatedPlans) > 0 {
				touchMixed(c.zookeeper.ConcernedBy(ch.Topic)...) // a topic of the members alone changes the group's row
			}
		case state.ConfigCreated, state.ConfigData, state.ConfigDeleted:
			if ch.Type == "brokers" && ch.Name == state.AllBrokers {
				clusterConfigChanged = true
			}
			if ch.Type == state.GroupConfigs {
				touchMixed(ch.Name)
			}
		}
	}
	if clusterConfigChanged {
		for group := range c.evaluatedPlans {
			touched[group] = true
		}
	}
	for _, group := range slices.Sorted(maps.Keys(touched)) {
		c.evaluate(group)
	}
}

// expire re-evaluates groups with claims in progress, which become evidence of the assignor as they
// age, and those that are due.
func (c *mixedGroups) expire() {
	for _, group := range slices.Sorted(maps.Keys(c.due)) {
		if at := c.due[group]; at > c.Now {
			c.At(at)
			continue
		}
		delete(c.due, group)
		c.evaluate(group)
	}
	for _, group := range slices.Sorted(maps.Keys(c.evaluatedPlans)) {
		if c.zookeeper.Claiming(group) {
			c.evaluate(group)
		}
	}
}

// evaluateAt schedules a group's evaluation no later than at.
func (c *mixedGroups) evaluateAt(group string, at time.Duration) {
	if earlier, ok := c.due[group]; !ok || at < earlier {
		c.due[group] = c.At(at)
	}
}

// evaluate reconsiders a group, and notifies both sides if its plan changed.
//
// For the consumers, zookeeper.Recount recomputes which partitions are still unclaimed, RecheckRequests rechecks their
// parked requests, and Rebalance requests a new member list. For the members, Replan starts a new epoch if their
// assignable partitions have changed.
func (c *mixedGroups) evaluate(group string) {
	row, ok := c.View.Group(group)
	if !ok || len(row.Members) == 0 || !c.zookeeper.Coordinates(group) {
		delete(c.divisions, group)
	}
	if !ok || !c.hasConsumers(group) {
		// The group is gone, or has no consumers. If a plan remains, it is dropped, and the members get all
		// partitions.
		if _, was := c.plans[group]; !was {
			return
		}
		delete(c.plans, group)
		delete(c.requestedPlaceholders, group)
		delete(c.evaluatedPlans, group)
		c.zookeeper.RecheckRequests(group) // the use of generations may depend on being mixed
		if ok && row.Consumer && len(row.Members) > 0 {
			c.Replan(group, lastConsumerLeft)
		}
		return
	}
	published, _ := c.View.ZooKeeperGroup(group)
	if len(row.Members) == 0 && c.requestedPlaceholders[group] == "" && !published.Placeholders() {
		return // not mixed: compute the plan on demand instead of for every claim
	}
	p := c.plan(group)
	before := c.evaluatedPlans[group]
	changed := before != p
	c.evaluatedPlans[group] = p
	if changed && !p.publishesSame(before) {
		c.zookeeper.Recount(group)
	}
	// A classic group's leader knows nothing of the consumers, so the coordinator takes over if they share a
	// topic. unrelatedIn saves repeating that test within one generation.
	if len(row.Members) > 0 && !row.Consumer {
		switch {
		case row.ProtocolType != "consumer" || p.unrelatedIn == row.Generation:
		case c.unrelated(group):
			p.unrelatedIn = row.Generation
		case c.Assigns(group):
			c.takeOver(group)
		}
		return
	}
	// The group needs other placeholders than were last requested, and thus a new member list.
	if p.digest != c.requestedPlaceholders[group] {
		c.requestedPlaceholders[group] = p.digest
		c.zookeeper.RecheckRequests(group)
		if c.View.HasConsumers(group) && !p.key.memberViews {
			c.zookeeper.Rebalance(group, "members", textOf(p, len(row.Members)))
		}
	}
	// Until the first member views are published, the members' share changes with each owner znode (leftByViews).
	followsOwners := p.key.memberViews && !p.key.zooKeeperGroup.HasMemberViews()
	if row.Consumer && len(row.Members) > 0 && !c.handBack(group) && (changed || followsOwners) {
		c.Replan(group, consumersReassigned)
	}
}

// The reasons for which the Kafka-protocol members get a new epoch on account of the consumers.
var (
	lastConsumerLeft    = group.Reason{Cause: "legacy", Text: "the last ZooKeeper-based consumer left"}
	consumersReassigned = group.Reason{Cause: "legacy", Text: "the assignment of the ZooKeeper-based consumers changed", Routine: true}
)

// textOf describes a plan as the reason for a rebalance, in the group's history.
func textOf(p *plan, members int) string {
	placeholders := p.placeholders
	switch {
	case p.whyMembersIdle != "":
		return "the ZooKeeper-based consumers keep all partitions of their topics: " + p.whyMembersIdle
	case len(placeholders) == 0:
		return "ZooKeeper-based and Kafka-protocol members no longer share a topic"
	case members == 1 && len(placeholders) == 1:
		return "the Kafka-protocol member counts as one consumer thread"
	}
	return fmt.Sprintf("Kafka-protocol members: %d, counted as %d consumer threads", members, len(placeholders))
}

// handBack returns the assignment to a classic group's leader as soon as the last consumer has left,
// so that the members rebalance only once. It reports whether it did.
func (c *mixedGroups) handBack(group string) bool {
	g := c.Get(group)
	if !c.consumersGone(group) || c.Busy(g) || !c.migration.Downgrades(g) {
		return false
	}
	g.Edit()
	c.migration.Downgrade(g, "legacy", "the last ZooKeeper-based consumer left")
	c.step(g)
	c.scheduleDeadlines(g)
	return true
}

// takeOver converts a classic group to server-side assignment because a consumer has registered.
func (c *mixedGroups) takeOver(group string) {
	g := c.Get(group)
	// Even a proposed conversion needs a retry, because a generation that is published meanwhile makes it stale.
	retry := func() { c.evaluateAt(group, c.Now+core.RetryAfter) }
	if c.Busy(g) {
		retry()
		return
	}
	if e, why := c.migration.RefuseUpgrade(g); e != nil { // the consumer was admitted before these members joined
		c.ExplainRefusal(group, "a ZooKeeper-based consumer", why)
		return
	}
	retry()
	c.migration.Upgrade(g, "a ZooKeeper-based consumer joined")
	g.NewEpoch("legacy", "a ZooKeeper-based consumer joined: the coordinator assigns the group's partitions")
	c.step(g)
	c.scheduleDeadlines(g)
}
