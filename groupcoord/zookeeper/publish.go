package zookeeper

import (
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// dueAt returns when to publish the pending changes. on means that the group uses generations, and shown
// that its members read one now.
func (bt *batch) dueAt(on, shown bool) time.Duration {
	at := bt.settlesAt()
	switch {
	case bt.urgent || !on:
		at = bt.Now
	case bt.joinsInTurn() && bt.gen.row.Complete:
		at = bt.Now
	case bt.joinsInTurn():
		at = bt.gen.claimedAt + SettleAfter
	case shown && !bt.gen.row.Complete: // let the members finish, unless their claims have stalled
		at = max(bt.since+maxDelay, bt.gen.claimedAt+SettleAfter)
	}
	for _, h := range bt.requests.joins { // deadlines are not in arrival order
		at = min(at, h.until)
	}
	return at
}

// loneJoinLimit is the number of batching windows that may merge nothing before joins are no longer
// held: one of SettleAfter, and one of settleInBurst.
const loneJoinLimit = 2

// isLoneJoin reports whether the only pending change is one join.
func (bt *batch) isLoneJoin() bool {
	return len(bt.requests.joins) == 1 && len(bt.why) == 1 && bt.why[0].cause == "join"
}

// followsGeneration reports whether the pending changes began soon after the last publication.
func (bt *batch) followsGeneration() bool {
	return bt.publishAt != core.Never && bt.since-bt.publishAt < CompleteWithin
}

// joinsInTurn reports whether each member seems to start only after the previous one's join returned.
// Holding such joins merges nothing, and the delays add up.
func (bt *batch) joinsInTurn() bool {
	return bt.gen.row != nil && bt.loneJoins >= loneJoinLimit && bt.isLoneJoin() && bt.followsGeneration()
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

// settlesAt returns the end of the batching window, absent further changes. Consumers that crash
// together expire one by one, each a session timeout after its last ping, so after an expiry the
// window stays open while another member is silent.
func (bt *batch) settlesAt() time.Duration {
	at := bt.last + SettleAfter
	if len(bt.requests.joins) > 0 && bt.publishAt != core.Never && bt.since-bt.publishAt < SettleAtMost {
		at = bt.last + settleInBurst
		if len(bt.requests.joins) > 1 {
			at = bt.since + maxDelay
		}
	}
	if bt.deaths && bt.cfg.Silence == nil {
		at = max(at, bt.died+settleInBurst)
	}
	if bt.deaths && bt.live.hasSilentMember() || bt.mayBeReconnecting() {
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

func (bt *batch) publish(withdraw bool) {
	number := int32(1)
	if bt.gen.row != nil {
		number = bt.gen.row.Number + 1
	}
	r := bt.explanation(withdraw)
	bt.markReported()
	cmd := &statepb.PublishGeneration{Group: bt.name, Generation: number, Withdraw: withdraw, Rebalance: r}
	if head, ok := bt.View.Group(bt.name); ok && len(head.Members) > 0 {
		cmd.GroupVersion = head.Version // fail if assignments changed since Others.GaveUp
	}
	cmd.Strategy = bt.others.Assignors(bt.name)
	if len(bt.live.want.members) == 0 {
		cmd.Strategy = int32(bt.mode.assignors) // see inheritedAssignors
	}
	if !withdraw {
		cmd.Members, cmd.Placeholders, cmd.Topics, cmd.AllTopics = bt.live.want.members, bt.live.want.placeholders, bt.live.want.topics, bt.live.want.all
		cmd.ListTells = bt.live.topicListNotifies(bt.gen.row)
	}
	bt.sched.put(&statepb.Command{Body: &statepb.Command_PublishGeneration{PublishGeneration: cmd}})
}

// explanation builds a generation's history entry. The first recorded reason supplies the cause.
func (bt *batch) explanation(withdraw bool) *statepb.Rebalance {
	r := &statepb.Rebalance{Cause: "topics", Text: "topics of the group were created, deleted or given more partitions", Kind: state.KindLegacy}
	if bt.gen.row != nil {
		real := slices.DeleteFunc(slices.Clone(bt.gen.row.Members), func(m *state.Shown) bool { return m.Placeholder })
		if !slices.EqualFunc(bt.live.want.members, real, func(id string, m *state.Shown) bool { return id == m.ID }) {
			r.Cause, r.Text = "failover", "members joined or left while there was no coordinator"
		}
	}
	if bt.gen.isInterim() {
		r.Cause, r.Text = "members", releasedReason
	}
	var texts []string
	for i, w := range bt.why {
		if i == 0 {
			r.Cause = w.cause
		}
		texts = append(texts, w.text)
	}
	if len(texts) > 0 {
		r.Text = strings.Join(texts, "; ")
	}
	if len(bt.why) == maxReasons {
		r.Text += "; and more"
	}
	bt.mode.explainMode(r, len(bt.why) == 0)
	if withdraw {
		r.Cause, r.Text = "gate", "the barrier gate was disabled: members see znode changes immediately"
	} else if bt.since != core.Never {
		r.WaitedMs = (bt.Now - bt.since).Milliseconds()
	}
	return r
}

// generationPublished resets batching, and logs and counts the new generation.
func (bt *batch) generationPublished() {
	bt.why, bt.reported = bt.why[min(bt.reported, len(bt.why)):], 0
	bt.since, bt.deaths, bt.urgent, bt.reconnecting = core.Never, false, false, nil
	bt.live.invalidate()
	bt.publishAt = bt.Now
	bt.rejoinDueSince = core.Never
	if bt.gen.number == 0 {
		return
	}
	bt.Do(core.Action{Count: &core.Count{Kind: state.KindLegacy, Reason: bt.lastCause()}, Note: bt.publishedNote()})
}

func (bt *batch) lastCause() string {
	if r := bt.lastRecord(); r != nil {
		return r.Cause
	}
	return "unknown"
}

func (bt *batch) lastRecord() *state.Rebalance {
	head, ok := bt.View.Group(bt.name)
	if !ok {
		return nil
	}
	for i := len(head.Rebalances) - 1; i >= 0; i-- {
		if r := head.Rebalances[i]; r.Kind == state.KindLegacy && r.Generation == bt.gen.row.Number {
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
	return core.NewNote("ZooKeeper-based group rebalanced", "group", bt.name, "generation", r.Generation, "cause", r.Cause, "reason", r.Text,
		"before", r.Before, "after", r.After, "settled", time.Duration(r.WaitedMs)*time.Millisecond, "joins", len(bt.requests.joins))
}
