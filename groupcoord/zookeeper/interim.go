package zookeeper

import (
	"cmp"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file publishes interim generations, which keep partitions read while a Kafka-protocol member is busy.
//
// ZooKeeper-based consumers compute their shares from a generation's member list and from each topic's partition map
// (the data of /brokers/topics/<topic>). In a mixed group, that list has fake consumers (placeholders), whose
// partitions go to the Kafka-protocol members. A consumer that the published generation lacks (a newcomer) waits for
// the next one: its broker delays its registration, or else its read of the maps.
//
// Any change can move the placeholders' partitions, so the next regular generation waits until the Kafka-protocol
// members have released what they lose. A member that does not poll can take minutes to do so.
//
// An interim generation bridges that wait. It has no placeholders, and its partition maps omit what the
// Kafka-protocol members hold, so the consumers divide all the rest. Some applications' rebalance listeners fail on
// such maps. The group then falls back (fallback.go), and gets full maps again if a usable member list exists.
// A consumer whose claims are refused has only a few attempts (rebalance.max.retries) before it gives up.
//
// No regular generation equals an interim one, so while that is published, a change always awaits publication. The
// wait for it is in group.go, which calls updateInterim in each evaluation. Once the Kafka-protocol members have
// released and rejoined, it publishes the regular generation. That is how every interim one normally ends.
//
// Invariant: an interim generation omits every partition that a Kafka-protocol member holds when it is published.
// The full maps after a fallback do not guarantee that (canRepeatInterrupted). Even then no partition gets two
// readers, because the metadata state machine (Apply) refuses the claim of one that such a member holds.

// busyAfter is how long the group waits before an interim generation. It exceeds the default heartbeat
// intervals of both protocols, so that members that poll in time cause none.
const busyAfter = 6 * time.Second

// releasedReason explains the generation that ends the wait.
const releasedReason = "the Kafka-protocol members have released their partitions"

// isInterim reports whether the published generation is an interim one. If the Kafka-protocol members held nothing
// by the time it was applied, it omits nothing, and counts as a regular one without placeholders.
func (gn *generation) isInterim() bool { return gn.row != nil && len(gn.row.Omitted) > 0 }

// awaitBusyReceiver covers the wait after a regular generation: the consumers have left partitions to a member,
// the receiver, which does not rejoin to take them. That member uses the classic protocol (JoinGroup), but within a
// consumer group (KIP-848), which the coordinator assigns. The caller has no change to publish.
func (bt *batch) awaitBusyReceiver() {
	if !bt.gen.row.Placeholders() || !bt.assignor.AwaitsRejoin(bt.name) {
		bt.rejoinDueSince = core.Never // the latest possible time, so the min below starts a new wait
		return
	}
	bt.rejoinDueSince = min(bt.rejoinDueSince, bt.Now)
	bt.updateInterim(bt.rejoinDueSince)
}

// updateInterim begins or replaces an interim generation, or ends it after a fallback. since is when the group began
// to wait for its Kafka-protocol members.
func (bt *batch) updateInterim(since time.Duration) {
	if bt.gen.isInterim() && bt.mode.fallbackFor() != "" { // it names the member whose listener failed
		bt.restoreFullMaps()
		return
	}
	if !bt.allowsInterim() {
		return // a published interim generation stays until the regular one, and newcomers wait for that
	}
	waitedLongEnough := bt.sched.reached(since + busyAfter) // if not, the group gets an evaluation then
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
	case bt.mode.fallbackFor() != "":
		return false // a listener needs all partitions
	case bt.mode.nonconforming != "":
		return false // a member has ignored partial maps before, when the coordinator assigned it (reconciler.go)
	}
	return !slices.ContainsFunc(bt.live.want.members, bt.mayIgnoreMaps)
}

// mayIgnoreMaps reports whether a member may claim partitions that the maps omit. Only the JVM consumer is
// known not to.
func (bt *batch) mayIgnoreMaps(memberID string) bool {
	return !bt.live.regs[memberID].isJVMConsumer(bt.name, memberID)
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
		// Until the rebalance ends, unread partitions prove nothing, so the last test below cannot be used. A
		// newcomer gets the benefit of the doubt.
		return hasNewcomer
	case hasNewcomer && !published.Placeholders():
		return true // the maps are partial already, or the generation predates the Kafka-protocol members
	}
	// The published generation works. It is not worth giving up for a join, unless a partition is unread.
	return bt.leavesPartitionUnread()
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
			heldByKafkaMember := bt.View.Holding(bt.name, name, n).ByMember()
			if !bt.goesToConsumer(t, n) && !heldByKafkaMember {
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
	return !bt.kafkaMembers.FallsToPlaceholder(bt.name, t.Name, n)
}

// publishInterim proposes an interim generation for the current consumers.
func (bt *batch) publishInterim() {
	if !bt.gen.isInterim() {
		// For restoreFullMaps. Before the first generation the member list was empty. Repeating that makes all
		// consumers newcomers again, so that they wait instead of failing.
		bt.interrupted = cmp.Or(bt.gen.row, &state.ZooKeeperGroup{})
	}
	if len(bt.why) == 0 {
		bt.addReason("members", "partitions have no reader")
	}
	next := bt.withoutPlaceholders()
	next.OmitHeld = true                   // Apply computes the set, so it cannot be outdated
	next.Rebalance = bt.explanation(false) // its entry in the history, from bt.why
	next.Rebalance.Text += "; a Kafka-protocol member is busy, " +
		"so the consumers divide the partitions that no such member holds"
	bt.markReported() // the next entry need not repeat these reasons
	bt.proposeBridge(next)
}

// restoreFullMaps replaces an interim generation with one that has all partitions, and whose placeholders
// are meant to get what the Kafka-protocol members hold. There are two candidates for its member list:
//
//   - The interrupted list is that of the generation before the interim ones. It returns each consumer to the share
//     that it had. It lacks those that have joined since, which wait as newcomers.
//   - The padded list has the current consumers, and enough placeholders that all held partitions fall to
//     placeholders. The consumers' shares are smaller, and there may be no such number.
func (bt *batch) restoreFullMaps() {
	next := bt.withoutPlaceholders()
	padding := bt.covering(bt.name) // the placeholders of the padded list, or nil
	canPad := padding != nil
	switch {
	case canPad && bt.topicGrewSinceInterruption():
		// The interrupted list may now give the consumers what is held, and they would use up their attempts.
		next.Placeholders = padding
	case bt.canRepeatInterrupted():
		// After a topic has grown this is a risk too, but on the interim generation the listeners fail for certain.
		next.Members, next.Placeholders = memberListOf(bt.interrupted)
	case canPad:
		next.Placeholders = padding
	default:
		return // neither list is usable, so the interim generation stays until the release
	}
	next.Rebalance = bt.explanation(false)
	next.Rebalance.Cause = "mode"
	next.Rebalance.Text = "the group has " + setting.LegacyFallbackKey +
		" set, so the consumers' listeners get all partitions again"
	// This generation's history entry is written above. The reason that is added now is for the entry of the next
	// regular generation, which is published only after the release. Reasons are only text, and schedule nothing.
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
		now, exists := bt.View.Topic(before.Name) // by name: shares depend only on the count, even in a recreated topic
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
		AllTopics:  bt.live.want.hasFilter, // a consumer with a wildcard also reads the list of topics
	}
}

// proposeBridge proposes an interim generation or its replacement with full maps. Neither waits for the
// Kafka-protocol members.
func (bt *batch) proposeBridge(next *statepb.PublishGeneration) {
	next.Strategy = bt.kafkaMembers.Assignors(bt.name)
	bt.sched.propose(&statepb.Command{
		Body: &statepb.Command_PublishGeneration{PublishGeneration: next},
	})
}

// memberListOf splits a generation's members into consumers and placeholders.
func memberListOf(row *state.ZooKeeperGroup) (consumers []string, placeholders []*statepb.Placeholder) {
	for _, m := range row.Members {
		if !m.Placeholder {
			consumers = append(consumers, m.ID)
			continue
		}
		reg, _ := state.ParseRegistration(m.Node.Data) // Apply wrote it, so it is valid
		placeholders = append(placeholders, &statepb.Placeholder{Id: m.ID, Topics: topicsOf(reg)})
	}
	return consumers, placeholders
}
