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

// In a mixed group with the shared view, any change can move the placeholders' partitions, so the
// next generation waits for the Kafka-protocol members. If one of them is busy, an interim generation
// bridges the wait. It has no placeholders, and its partition maps omit what those members hold. The
// consumers thus divide all the rest, and nothing is taken from a Kafka-protocol member.
//
// If a listener fails on those maps, the next generation has all partitions again and still takes nothing.
// It repeats the interrupted one or, after a leave, has enough placeholders to cover what is held.

// busyAfter exceeds the default heartbeat intervals of both protocols, so that members that poll in time
// cause no interim generation.
const busyAfter = 6 * time.Second

// releasedReason explains the generation that ends the wait.
const releasedReason = "the Kafka-protocol members have released their partitions"

// needsInterim reports whether a partition may have been unread for busyAfter.
func (bt *batch) needsInterim(since time.Duration) bool {
	head, ok := bt.View.Group(bt.name)
	if !ok || !head.Consumer || bt.View.Level() < state.GroupFactsLevel {
		return false
	}
	ignoresMaps := func(memberID string) bool {
		p := bt.live.regs[memberID]
		return p.reg.Dialect != state.DialectJVM || !p.jvmFormat // kafka-node's format matches too
	}
	needsAllPartitions := bt.mode.fallbackFor() != "" || bt.mode.nonconforming != ""
	if needsAllPartitions || slices.ContainsFunc(bt.live.want.members, ignoresMaps) || !bt.sched.reached(since+busyAfter) {
		return false
	}
	isNew := func(memberID string) bool { return bt.gen.shownKey(memberID) != bt.live.regs[memberID].key }
	isIntact := bt.gen.row != nil && bt.gen.row.Complete && bt.gen.row.Placeholders() // a join alone is not worth partial maps
	return !isIntact && slices.ContainsFunc(bt.live.want.members, isNew) ||
		bt.gen.row != nil && (slices.ContainsFunc(bt.gen.row.Members, bt.hasLeft) || bt.gen.row.Complete && bt.leavesPartitionUnread())
}

func (bt *batch) hasLeft(m *state.Shown) bool { return !m.Placeholder && !bt.live.regs[m.ID].ok }

// leavesPartitionUnread reports whether the published generation keeps a partition from the consumers
// that no Kafka-protocol member holds.
func (bt *batch) leavesPartitionUnread() bool {
	return slices.ContainsFunc(bt.live.want.topics, func(name string) bool {
		shown, _ := bt.gen.row.Topic(name)
		t, exists := bt.View.Topic(name)
		return exists && !bt.live.want.isHidden(name) && slices.ContainsFunc(state.AllPartitions(t.Partitions), func(n int32) bool {
			inMap := t.ID == shown.ID && n < shown.Partitions && !bt.gen.row.Omitted.Has(state.TopicIDPartition{Topic: t.ID, Partition: n})
			return (!inMap || bt.others.FallsToPlaceholder(bt.name, name, n)) && !bt.View.Holding(bt.name, name, n).ByMember()
		})
	})
}

func (gn *generation) isInterim() bool { return gn.row != nil && len(gn.row.Omitted) > 0 }

// turnBusyReceiver begins an interim generation if a member does not take what the consumers have left it.
func (bt *batch) turnBusyReceiver() {
	if !bt.gen.row.Placeholders() || !bt.assignor.AwaitsRejoin(bt.name) {
		bt.rejoinDueSince = core.Never
		return
	}
	bt.rejoinDueSince = min(bt.rejoinDueSince, bt.Now)
	bt.turnInterim(bt.rejoinDueSince)
}

// turnInterim begins or replaces an interim generation while the group waits for Kafka-protocol members.
func (bt *batch) turnInterim(since time.Duration) {
	want := &bt.live.want
	next := &statepb.PublishGeneration{Group: bt.name, Generation: bt.gen.number + 1, Members: want.members, Topics: want.topics, AllTopics: want.all}
	switch {
	case bt.gen.isInterim() && bt.mode.fallbackFor() != "":
		next.Placeholders = bt.covering(bt.name)
		if was := bt.interrupted; was != nil && !was.Coordinated && !slices.ContainsFunc(was.Members, bt.hasLeft) {
			next.Members, next.Placeholders = memberListOf(was)
		} else if next.Placeholders == nil {
			return
		}
		next.Rebalance = bt.explanation(false)
		next.Rebalance.Cause, next.Rebalance.Text = "mode", "the group has "+setting.LegacyFallbackKey+" set, so the consumers' listeners get all partitions again"
		if len(bt.why) == 0 { // for the generation after this one
			bt.addReason("members", releasedReason)
		}
	case bt.needsInterim(since):
		if !bt.gen.isInterim() {
			bt.interrupted = cmp.Or(bt.gen.row, &state.Legacy{})
		}
		if len(bt.why) == 0 {
			bt.addReason("members", "partitions have no reader")
		}
		next.OmitHeld = true
		next.Rebalance = bt.explanation(false)
		next.Rebalance.Text += "; a Kafka-protocol member is busy, so the consumers divide the partitions that no such member holds"
		bt.markReported()
	default:
		return
	}
	next.Strategy = bt.others.Assignors(bt.name)
	bt.sched.put(&statepb.Command{Level: state.GroupFactsLevel, Body: &statepb.Command_PublishGeneration{PublishGeneration: next}})
}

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
