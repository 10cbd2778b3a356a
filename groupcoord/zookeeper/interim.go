package zookeeper

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// In a mixed group with the shared view, a consumer's leave can move the placeholders' partitions, so the
// next generation waits for the Kafka-protocol members. If one of them is busy, an interim generation
// bridges the wait. It has no placeholders, and its partition maps omit what those members hold. The
// consumers thus divide all the rest, and nothing is taken from a Kafka-protocol member.
//
// If a listener fails on those maps, the next generation has all partitions again, and enough placeholders
// that it still takes nothing. Their additional share waits for the Kafka-protocol members.

// busyAfter exceeds the default heartbeat intervals of both protocols, so that members that poll in time
// cause no interim generation.
const busyAfter = 6 * time.Second

// releasedReason explains the generation that ends the wait.
const releasedReason = "the Kafka-protocol members have released their partitions"

// needsInterim reports whether the partitions of a consumer that has left have waited for busyAfter.
func (bt *batch) needsInterim() bool {
	head, ok := bt.View.Group(bt.name)
	if !ok || !head.Consumer || bt.gen.row == nil || bt.View.Level() < state.GroupFactsLevel {
		return false
	}
	hasLeft := func(m *state.Shown) bool { return !m.Placeholder && !bt.live.regs[m.ID].ok }
	ignoresMaps := func(memberID string) bool { return !bt.live.regs[memberID].jvmFormat }
	needsAllPartitions := bt.mode.fallbackFor() != "" || bt.mode.nonconforming != ""
	if needsAllPartitions || !slices.ContainsFunc(bt.gen.row.Members, hasLeft) || slices.ContainsFunc(bt.live.want.members, ignoresMaps) {
		return false
	}
	if dueAt := bt.since + busyAfter; bt.Now < dueAt {
		bt.sched.wake(dueAt)
		return false
	}
	return true
}

func (gn *generation) isInterim() bool { return gn.row != nil && len(gn.row.Omitted) > 0 }

// turnInterim begins or replaces an interim generation while the wanted one waits for Kafka-protocol members.
func (bt *batch) turnInterim() {
	var placeholders []*statepb.Placeholder
	if bt.gen.isInterim() && bt.mode.fallbackFor() != "" {
		placeholders = bt.covering(bt.name)
	}
	if placeholders == nil && !bt.needsInterim() {
		return
	}
	record, want := bt.explanation(false), &bt.live.want
	if placeholders == nil {
		record.Text += "; a Kafka-protocol member is busy, so the consumers divide the partitions that no such member holds"
		bt.markReported()
	} else {
		record.Cause, record.Text = "mode", "the group has "+setting.LegacyFallbackKey+" set, so the consumers' listeners get all partitions again"
		if len(bt.why) == 0 { // for the generation after this one
			bt.addReason("members", releasedReason)
		}
	}
	bt.sched.put(&statepb.Command{Level: state.GroupFactsLevel, Body: &statepb.Command_PublishGeneration{PublishGeneration: &statepb.PublishGeneration{
		Group: bt.name, Generation: bt.gen.number + 1, Rebalance: record, Strategy: bt.others.Assignors(bt.name),
		Members: want.members, Topics: want.topics, AllTopics: want.all, Placeholders: placeholders, OmitHeld: placeholders == nil}}})
}
