package zookeeper

import (
	"cmp"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file publishes interim generations, which keep partitions read while a Kafka-protocol member is busy.
//
// A generation is the member list and the partition maps from which ZooKeeper-based consumers compute their
// assignment. In a mixed group it includes placeholders: fake consumers whose partitions go to the
// Kafka-protocol members. Any change can move those partitions, so the next regular generation waits until
// these members have released what they lose. A member that does not poll can take minutes to do so.
//
// An interim generation bridges that wait. It has no placeholders, and its partition maps omit what the
// Kafka-protocol members hold, so the consumers divide all the rest. If a consumer's rebalance listener
// fails on such maps, the group falls back (fallback.go) and gets complete maps again.
//
// Invariant: an interim generation omits every partition that a Kafka-protocol member holds when it is published.
// The complete maps after a fallback do not guarantee that (canRepeatInterrupted). Even then no partition gets two
// readers, because the metadata state machine (Apply) refuses the claim of one that such a member holds.
//
// The methods belong to batch, which collects the changes that await publication. Those named turn... run in the
// group's turn, one pass that decides whatever can be decided now. gen.row (state.Legacy) is the published
// generation, or nil, and state.Shown is one of its members. live.want is the next regular generation. View is the
// current metadata, and others answers for the Kafka-protocol members.

// busyAfter is how long the group waits before an interim generation. It exceeds the default heartbeat
// intervals of both protocols, so that members that poll in time cause none.
const busyAfter = 6 * time.Second

// releasedReason explains the generation that ends the wait.
const releasedReason = "the Kafka-protocol members have released their partitions"

// isInterim reports whether the published generation is an interim one. If the Kafka-protocol members held nothing
// by the time it was applied, it omits nothing, and counts as a regular one without placeholders.
func (gn *generation) isInterim() bool { return gn.row != nil && len(gn.row.Omitted) > 0 }

// turnBusyReceiver covers the wait after a regular generation: the consumers have left partitions to a member,
// the receiver, which does not rejoin to take them. That member uses the classic protocol (JoinGroup), but within a
// consumer group (KIP-848), which the coordinator assigns. It runs only while no change awaits publication.
func (bt *batch) turnBusyReceiver() {
	if !bt.gen.row.Placeholders() || !bt.assignor.AwaitsRejoin(bt.name) {
		bt.rejoinDueSince = core.Never
		return
	}
	bt.rejoinDueSince = min(bt.rejoinDueSince, bt.Now)
	bt.turnInterim(bt.rejoinDueSince)
}

// turnInterim begins, replaces or ends an interim generation. since is when the group began to wait for
// its Kafka-protocol members.
func (bt *batch) turnInterim(since time.Duration) {
	if bt.gen.isInterim() && bt.mode.fallbackFor() != "" { // it names the member whose listener failed
		bt.restoreCompleteMaps()
		return
	}
	if !bt.allowsInterim() {
		return
	}
	waitedLongEnough := bt.sched.reached(since + busyAfter)
	if waitedLongEnough && bt.needsInterim() {
		bt.publishInterim()
	}
}

// allowsInterim reports whether the group can work with partial partition maps.
func (bt *batch) allowsInterim() bool {
	kafkaGroup, ok := bt.View.Group(bt.name)
	switch {
	case !ok || !kafkaGroup.Consumer:
		return false // not a consumer group: a classic group's leader assigns, so what is held is not known
	case bt.View.Level() < state.GroupFactsLevel:
		return false // this feature level cannot store omitted partitions
	case bt.mode.fallbackFor() != "":
		return false // a listener needs all partitions
	case bt.mode.nonconforming != "":
		return false // a member has ignored the partial maps of its member view (views.go)
	}
	return !slices.ContainsFunc(bt.live.want.members, bt.mayIgnoreMaps)
}

// mayIgnoreMaps reports whether a member may claim partitions that the maps omit. Only the JVM consumer is
// known not to.
func (bt *batch) mayIgnoreMaps(memberID string) bool {
	p := bt.live.regs[memberID]
	// Both tests are needed: kafka-node's registration has the JVM format too, and an unrecognized client gets
	// DialectJVM by default.
	return p.reg.Dialect != state.DialectJVM || !p.jvmFormat
}

// needsInterim reports whether a partition or a consumer suffers from the wait for a regular generation.
func (bt *batch) needsInterim() bool {
	published := bt.gen.row
	hasNewcomer := slices.ContainsFunc(bt.live.want.members, bt.gen.isNewcomer)
	switch {
	case published == nil:
		return hasNewcomer // the group's first consumer waits
	case slices.ContainsFunc(published.Members, bt.hasLeft):
		return true // its partitions have lost their reader
	case !published.Complete:
		return hasNewcomer // until the rebalance ends, unread partitions prove nothing
	case hasNewcomer && !published.Placeholders():
		return true // the generation is an interim one already, or predates the Kafka-protocol members
	}
	return bt.leavesPartitionUnread() // a join alone is not worth partial maps
}

// hasLeft reports whether a published member is a consumer that is no longer registered.
func (bt *batch) hasLeft(m *state.Shown) bool { return !m.Placeholder && !bt.live.regs[m.ID].ok }

// leavesPartitionUnread reports whether a partition has no reader: the published generation keeps it from
// the consumers, and no Kafka-protocol member holds it.
func (bt *batch) leavesPartitionUnread() bool {
	for _, name := range bt.live.want.topics {
		t, exists := bt.View.Topic(name)
		if !exists || bt.live.want.isHidden(name) {
			continue // it is deleted, or ACLs hide it from the consumers
		}
		for n := range t.Partitions {
			if !bt.goesToConsumer(t, n) && !bt.View.Holding(bt.name, name, n).ByMember() {
				return true
			}
		}
	}
	return false
}

// goesToConsumer reports whether the published generation gives a partition to a real consumer.
func (bt *batch) goesToConsumer(t *state.Topic, n int32) bool {
	published, _ := bt.gen.row.Topic(t.Name)
	switch {
	case t.ID != published.ID:
		return false // the topic was created since
	case n >= published.Partitions:
		return false // the partition was added since
	case bt.gen.row.Omitted.Has(state.TopicIDPartition{Topic: t.ID, Partition: n}):
		return false // a Kafka-protocol member held it when this interim generation began
	}
	return !bt.others.FallsToPlaceholder(bt.name, t.Name, n)
}

// publishInterim proposes an interim generation for the current consumers.
func (bt *batch) publishInterim() {
	if !bt.gen.isInterim() {
		// For restoreCompleteMaps. Before the first generation, the consumers had an empty member list.
		bt.interrupted = cmp.Or(bt.gen.row, &state.Legacy{})
	}
	if len(bt.why) == 0 {
		bt.addReason("members", "partitions have no reader")
	}
	next := bt.withoutPlaceholders()
	next.OmitHeld = true // Apply computes the set, so it cannot be outdated
	next.Rebalance = bt.explanation(false)
	next.Rebalance.Text += "; a Kafka-protocol member is busy, " +
		"so the consumers divide the partitions that no such member holds"
	bt.markReported()
	bt.proposeBridge(next)
}

// restoreCompleteMaps replaces an interim generation with one that has all partitions, and whose placeholders
// are meant to get what the Kafka-protocol members hold. It repeats the earlier member list if that still
// fits, and otherwise adds enough placeholders to cover the omitted partitions.
func (bt *batch) restoreCompleteMaps() {
	next := bt.withoutPlaceholders()
	next.Placeholders = bt.covering(bt.name)
	isCovered := next.Placeholders != nil
	switch {
	case isCovered && bt.topicGrewSinceInterruption():
		// The earlier list would now give the consumers what is held, and they would use up their attempts.
	case bt.canRepeatInterrupted():
		next.Members, next.Placeholders = memberListOf(bt.interrupted)
	case !isCovered:
		return // no number of placeholders covers what is held, so the interim generation stays
	}
	next.Rebalance = bt.explanation(false)
	next.Rebalance.Cause = "mode"
	next.Rebalance.Text = "the group has " + setting.LegacyFallbackKey +
		" set, so the consumers' listeners get all partitions again"
	// The reason is not part of this generation's history entry. It is kept for the regular generation, which is
	// published only after the release.
	if len(bt.why) == 0 {
		bt.addReason("members", releasedReason)
	}
	bt.proposeBridge(next)
}

// canRepeatInterrupted reports whether the member list from before the interim generations is still usable.
// The Kafka-protocol members got their partitions under that list, so it takes none from them, unless a
// topic has grown.
func (bt *batch) canRepeatInterrupted() bool {
	switch {
	case bt.interrupted == nil:
		return false // an earlier coordinator began the interim generation
	case bt.interrupted.Coordinated:
		return false // the coordinator assigned through member views, without placeholders
	}
	return !slices.ContainsFunc(bt.interrupted.Members, bt.hasLeft) // a shorter list would shift the shares
}

// topicGrewSinceInterruption reports whether a topic of the generation before the interim ones has more partitions
// now. With round-robin, any such topic shifts the shares of the others too.
func (bt *batch) topicGrewSinceInterruption() bool {
	if bt.interrupted == nil {
		return false // an earlier coordinator began the interim generation
	}
	return slices.ContainsFunc(bt.interrupted.Topics, func(before state.ShownTopic) bool {
		now, exists := bt.View.Topic(before.Name)
		return exists && now.Partitions > before.Partitions
	})
}

// withoutPlaceholders returns the next generation with just the wanted consumers and topics.
func (bt *batch) withoutPlaceholders() *statepb.PublishGeneration {
	return &statepb.PublishGeneration{
		Group:      bt.name,
		Generation: bt.gen.number + 1,
		Members:    bt.live.want.members,
		Topics:     bt.live.want.topics,
		AllTopics:  bt.live.want.hasFilter,
	}
}

// proposeBridge proposes an interim generation or its replacement with complete maps. Neither waits for the
// Kafka-protocol members.
func (bt *batch) proposeBridge(next *statepb.PublishGeneration) {
	next.Strategy = bt.others.Assignors(bt.name)
	bt.sched.put(&statepb.Command{
		Level: state.GroupFactsLevel,
		Body:  &statepb.Command_PublishGeneration{PublishGeneration: next},
	})
}

// memberListOf splits a generation's members into consumers and placeholders.
func memberListOf(row *state.Legacy) (consumers []string, placeholders []*statepb.Placeholder) {
	for _, m := range row.Members {
		if !m.Placeholder {
			consumers = append(consumers, m.ID)
			continue
		}
		reg, _ := state.ParseRegistration(m.Node.Data)
		placeholders = append(placeholders, &statepb.Placeholder{Id: m.ID, Topics: topicsOf(reg)})
	}
	return consumers, placeholders
}
