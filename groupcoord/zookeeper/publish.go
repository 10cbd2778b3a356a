package zookeeper

import (
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file decides when to publish a shared generation, and builds it. Every generation makes all consumers
// rebalance, so changes are collected in a batch (changes.go) until they have settled: none has arrived for a
// while. The response to a join is deferred meanwhile.
//
// batch.since and batch.last are the times of the first and the latest change, why has their reasons, and hasExpiry
// means that they include a session expiry. limits.go has the durations. gen.row is the published generation, which is
// Complete once the consumers have claimed its partitions or run out of time, and live.want is the next one.
// requests.joins are the deferred joins.

// dueAt returns when to publish the pending changes. enabled means that the group uses generations, and
// inForce that its members read one now.
func (bt *batch) dueAt(enabled, inForce bool) time.Duration {
	at := bt.settlesAt()
	switch {
	case bt.urgent || !enabled:
		at = bt.Now
	case bt.joinsSequentially() && bt.gen.row.Complete:
		at = bt.Now
	case bt.joinsSequentially(): // wait only for the previous member's claims
		at = bt.gen.claimedAt + SettleAfter
	case inForce && !bt.gen.row.Complete: // let the members finish, unless their claims have paused
		at = max(bt.since+maxDelay, bt.gen.claimedAt+SettleAfter)
	}
	for _, h := range bt.requests.joins { // deadlines are not in arrival order
		at = min(at, h.until)
	}
	return at
}

// loneJoinLimit is the number of batching windows that may merge nothing before joins are no longer
// delayed: one of SettleAfter, and one of settleInBurst.
const loneJoinLimit = 2

// isLoneJoin reports whether the only pending change is one join.
func (bt *batch) isLoneJoin() bool {
	onlyChangeIsJoin := len(bt.why) == 1 && bt.why[0].cause == "join"
	return onlyChangeIsJoin && len(bt.requests.joins) == 1
}

// followsGeneration reports whether the pending changes began soon after the last publication.
func (bt *batch) followsGeneration() bool {
	return bt.publishedAt != core.Never && bt.since-bt.publishedAt < CompleteWithin
}

// joinsSequentially reports whether each member seems to start only after the previous one's join returned.
// Delaying such joins merges nothing, and the delays add up.
func (bt *batch) joinsSequentially() bool {
	batchingWasUseless := bt.gen.row != nil && bt.loneJoins >= loneJoinLimit
	return batchingWasUseless && bt.isLoneJoin() && bt.followsGeneration()
}

// countLoneJoin updates loneJoins for a generation that is being published.
func (bt *batch) countLoneJoin() {
	if !bt.isLoneJoin() || !bt.followsGeneration() {
		bt.loneJoins = 0
	}
	if bt.isLoneJoin() && !bt.urgent {
		bt.loneJoins++
	}
}

// settlesAt returns the end of the batching window, absent further changes.
func (bt *batch) settlesAt() time.Duration {
	at := bt.last + SettleAfter

	// A join soon after a generation is part of a burst, as in a deployment, and more are likely to follow.
	soonAfterGeneration := bt.publishedAt != core.Never && bt.since-bt.publishedAt < SettleAtMost
	switch joins := len(bt.requests.joins); {
	case soonAfterGeneration && joins == 1:
		at = bt.last + settleInBurst
	case soonAfterGeneration && joins > 1:
		at = bt.since + maxDelay
	}

	// Consumers that crash together expire one by one, each a session timeout after its last ping. After an
	// expiry, the window therefore stays open while another member is silent, or for a fixed time if
	// silence cannot be observed.
	if bt.hasExpiry && bt.cfg.Silence == nil {
		at = max(at, bt.expiredAt+settleInBurst)
	}
	moreMayExpire := bt.hasExpiry && bt.live.hasSilentMember()
	if moreMayExpire || bt.mayBeReconnecting() {
		at = max(at, bt.Now+SilenceBeat)
	}
	return min(at, bt.since+maxDelay)
}

// mayBeReconnecting reports whether a kafka-node member has left without closing its session. After any
// disconnection that library opens another session, deletes its znodes and registers again. It keeps
// fetching meanwhile, so a takeover would only repeat its uncommitted records.
func (bt *batch) mayBeReconnecting() bool {
	return slices.ContainsFunc(bt.reconnecting, func(s id.SessionID) bool {
		_, alive := bt.View.Session(s)
		return alive
	})
}

// publish proposes the wanted generation or, with withdraw, one that lets the members read the actual znodes.
func (bt *batch) publish(withdraw bool) {
	number := int32(1)
	if bt.gen.row != nil {
		number = bt.gen.row.Number + 1
	}
	r := bt.explanation(withdraw)
	bt.markReported()
	cmd := &statepb.PublishGeneration{Group: bt.name, Generation: number, Withdraw: withdraw, Rebalance: r}
	if kafkaGroup, ok := bt.View.Group(bt.name); ok && len(kafkaGroup.Members) > 0 {
		cmd.GroupVersion = kafkaGroup.Version // fail if assignments changed since KafkaMembers.HaveRevoked
	}
	cmd.Strategy = bt.kafkaMembers.Assignors(bt.name)
	if len(bt.live.want.members) == 0 {
		cmd.Strategy = int32(bt.mode.assignors) // see inheritedAssignors
	}
	if !withdraw {
		cmd.Members = bt.live.want.members
		cmd.Placeholders = bt.live.want.placeholders
		cmd.Topics = bt.live.want.topics
		cmd.AllTopics = bt.live.want.hasFilter
		cmd.ListTells = bt.live.topicListNotifies(bt.gen.row)
	}
	bt.sched.propose(&statepb.Command{Body: &statepb.Command_PublishGeneration{PublishGeneration: cmd}})
}

// explanation builds a generation's history entry.
func (bt *batch) explanation(withdraw bool) *statepb.Rebalance {
	why := bt.summary()
	r := &statepb.Rebalance{Cause: why.cause, Text: why.text, Kind: state.KindZooKeeper}
	bt.mode.explainMode(r, len(bt.why) == 0)
	if withdraw {
		r.Cause = "gate"
		r.Text = "the barrier gate was disabled: members see znode changes immediately"
	} else if bt.since != core.Never {
		r.WaitedMs = (bt.Now - bt.since).Milliseconds()
	}
	return r
}

// summary joins the recorded reasons, of which the first supplies the cause. Without any, it infers one.
func (bt *batch) summary() reason {
	switch {
	case len(bt.why) > 0:
		var texts []string
		for _, w := range bt.why {
			texts = append(texts, w.text)
		}
		if len(bt.why) == maxReasons {
			texts = append(texts, "and more")
		}
		return reason{cause: bt.why[0].cause, text: strings.Join(texts, "; ")}
	case bt.gen.isInterim():
		return reason{cause: "members", text: releasedReason}
	case bt.gen.row != nil && !bt.keepsConsumers():
		return reason{cause: "failover", text: "members joined or left while there was no coordinator"}
	}
	return reason{cause: "topics", text: "topics of the group were created, deleted or given more partitions"}
}

// keepsConsumers reports whether the wanted consumers are those of the published generation.
func (bt *batch) keepsConsumers() bool {
	consumers := slices.DeleteFunc(slices.Clone(bt.gen.row.Members), func(m *state.Shown) bool { return m.Placeholder })
	return slices.EqualFunc(bt.live.want.members, consumers, func(id string, m *state.Shown) bool { return id == m.ID })
}

// generationPublished resets batching, and logs and counts the new generation.
func (bt *batch) generationPublished() {
	bt.why = bt.why[min(bt.reported, len(bt.why)):] // later reasons belong to the next generation
	bt.reported = 0
	bt.end()
	bt.live.invalidate()
	bt.publishedAt = bt.Now
	bt.rejoinDueSince = core.Never
	if bt.gen.number == 0 {
		return
	}
	bt.Do(core.Action{Count: &core.Count{Kind: state.KindZooKeeper, Reason: bt.lastCause()}, Note: bt.publishedNote()})
}

func (bt *batch) lastCause() string {
	if r := bt.lastRecord(); r != nil {
		return r.Cause
	}
	return "unknown"
}

// lastRecord returns the history entry of the published generation, or nil.
func (bt *batch) lastRecord() *state.Rebalance {
	kafkaGroup, ok := bt.View.Group(bt.name)
	if !ok {
		return nil
	}
	for _, r := range slices.Backward(kafkaGroup.Rebalances) {
		if r.Kind == state.KindZooKeeper && r.Generation == bt.gen.row.Number {
			return r
		}
	}
	return nil
}

func (bt *batch) publishedNote() *core.Note {
	r := bt.lastRecord()
	if r == nil {
		return nil
	}
	return core.NewNote("ZooKeeper-based group rebalanced", "group", bt.name, "generation", r.Generation,
		"cause", r.Cause, "reason", r.Text, "before", r.Before, "after", r.After,
		"settled", time.Duration(r.WaitedMs)*time.Millisecond, "joins", len(bt.requests.joins))
}
