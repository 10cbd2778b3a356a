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

// showsGenerations reports whether a group's consumers read generations instead of the live tree.
// Mixed groups always do, because placeholders exist only in generations.
func (c *Groups) showsGenerations(g *group) bool {
	return c.View.GateOn(g.name, state.GateGenerations) || c.others.Share(g.name)
}

func (c *Groups) turnPublish(g *group) {
	on := c.showsGenerations(g)
	shown := g.row != nil && g.row.Number > 0 && !g.row.Withdrawn
	switch {
	case !c.mayPut(g):
		return
	case !on && (!shown || g.since == core.Never): // publish pending changes before withdrawing
		if shown {
			c.publish(g, true)
		}
		return
	case g.since == core.Never:
		return
	}
	at := c.settlesAt(g)
	switch {
	case g.urgent || !on:
		at = c.Now
	case g.joinsInTurn() && g.row.Complete:
		at = c.Now
	case g.joinsInTurn():
		at = g.claimedAt + SettleAfter
	case shown && !g.row.Complete: // let the members finish, unless their claims have stalled
		at = max(g.since+maxDelay, g.claimedAt+SettleAfter)
	}
	for _, h := range g.joins { // deadlines are not in arrival order
		at = min(at, h.until)
	}
	if at > c.Now {
		g.wake(at)
		return
	}
	if until := g.since + JoinBound; !c.others.GaveUp(g.name, until) {
		if until > c.Now {
			g.wake(until)
		}
		return
	}
	g.stale = true // this same change may have removed Kafka-protocol members
	if c.refresh(g); g.since != core.Never && !g.coordinated {
		g.countLoneJoin()
		c.publish(g, false)
	}
}

// loneJoinLimit is the number of batching windows that may merge nothing before joins are no longer
// held: one of SettleAfter, and one of settleInBurst.
const loneJoinLimit = 2

// isLoneJoin reports whether the only pending change is one join.
func (g *group) isLoneJoin() bool {
	return len(g.joins) == 1 && len(g.why) == 1 && g.why[0].cause == "join"
}

// followsGeneration reports whether the pending changes began soon after the last publication.
func (g *group) followsGeneration() bool {
	return g.publishAt != core.Never && g.since-g.publishAt < CompleteWithin
}

// joinsInTurn reports whether each member seems to start only after the previous one's join returned.
// Holding such joins merges nothing, and the delays add up.
func (g *group) joinsInTurn() bool {
	return g.row != nil && g.loneJoins >= loneJoinLimit && g.isLoneJoin() && g.followsGeneration()
}

// countLoneJoin updates loneJoins for a generation that is being published.
func (g *group) countLoneJoin() {
	if !g.isLoneJoin() || !g.followsGeneration() {
		g.loneJoins = 0
	}
	if g.isLoneJoin() && !g.urgent {
		g.loneJoins++
	}
}

// settlesAt returns the end of the batching window, absent further changes. Consumers that crash
// together expire one by one, each a session timeout after its last ping, so after an expiry the
// window stays open while another member is silent.
func (c *Groups) settlesAt(g *group) time.Duration {
	at := g.last + SettleAfter
	if len(g.joins) > 0 && g.publishAt != core.Never && g.since-g.publishAt < SettleAtMost {
		at = g.last + settleInBurst
		if len(g.joins) > 1 {
			at = g.last + settleInStream
		}
	}
	switch {
	case !g.deaths:
	case c.cfg.Silence == nil:
		at = max(at, g.died+settleDeaths)
	case c.hasSilentMember(g):
		at = max(at, c.Now+SilenceBeat)
	}
	if c.mayBeReconnecting(g) {
		at = max(at, c.Now+SilenceBeat)
	}
	return min(at, g.since+maxDelay)
}

// mayBeReconnecting reports whether a kafka-node member has left without closing its session. After any
// disconnection that library opens another session, deletes its znodes and registers again. It keeps
// fetching meanwhile, so a takeover would only repeat its uncommitted records.
func (c *Groups) mayBeReconnecting(g *group) bool {
	return slices.ContainsFunc(g.reconnecting, func(s id.SessionID) bool {
		_, alive := c.View.Session(s)
		return alive
	})
}

// hasSilentMember reports whether a member's session is likely to expire soon.
func (c *Groups) hasSilentMember(g *group) bool {
	for _, p := range g.regs {
		if c.silent(id.SessionID(p.owner)) {
			return true
		}
	}
	return false
}

func (c *Groups) publish(g *group, withdraw bool) {
	number := int32(1)
	if g.row != nil {
		number = g.row.Number + 1
	}
	r := c.explanation(g, withdraw)
	g.reported = len(g.why)
	cmd := &statepb.PublishGeneration{Group: g.name, Generation: number, Withdraw: withdraw, Rebalance: r}
	if head, ok := c.View.Group(g.name); ok && len(head.Members) > 0 {
		cmd.GroupVersion = head.Version // fail if assignments changed since Others.GaveUp
	}
	cmd.Strategy = c.others.Assignors(g.name)
	if !withdraw {
		cmd.Members, cmd.Placeholders, cmd.Topics, cmd.AllTopics = g.want.members, g.want.placeholders, g.want.topics, g.want.all
		cmd.ListTells = c.topicListNotifies(g)
	}
	c.put(g, &statepb.Command{Body: &statepb.Command_PublishGeneration{PublishGeneration: cmd}})
}

// explanation builds a generation's history entry. The first recorded reason supplies the cause.
func (c *Groups) explanation(g *group, withdraw bool) *statepb.Rebalance {
	r := &statepb.Rebalance{Cause: "topics", Text: "topics of the group were created, deleted or given more partitions", Kind: state.KindLegacy}
	if g.row != nil {
		real := slices.DeleteFunc(slices.Clone(g.row.Members), func(m *state.Shown) bool { return m.Placeholder })
		if !slices.EqualFunc(g.want.members, real, func(id string, m *state.Shown) bool { return id == m.ID }) {
			r.Cause, r.Text = "failover", "members joined or left while there was no coordinator"
		}
	}
	var texts []string
	for i, w := range g.why {
		if i == 0 {
			r.Cause = w.cause
		}
		texts = append(texts, w.text)
	}
	if len(texts) > 0 {
		r.Text = strings.Join(texts, "; ")
	}
	if len(g.why) == maxReasons {
		r.Text += "; and more"
	}
	c.explainMode(g, r)
	if withdraw {
		r.Cause, r.Text = "gate", "the barrier gate was disabled: members see znode changes immediately"
	} else if g.since != core.Never {
		r.WaitedMs = (c.Now - g.since).Milliseconds()
	}
	return r
}

// generationPublished resets batching, and logs and counts the new generation.
func (c *Groups) generationPublished(g *group) {
	g.why, g.reported = g.why[min(g.reported, len(g.why)):], 0
	g.since, g.deaths, g.urgent, g.reconnecting = core.Never, false, false, nil
	g.stale = true
	g.publishAt = c.Now
	if g.number == 0 {
		return
	}
	c.Do(core.Action{Count: &core.Count{Kind: state.KindLegacy, Reason: c.lastCause(g)}, Note: c.publishedNote(g)})
}

func (c *Groups) lastCause(g *group) string {
	if r := c.lastRecord(g); r != nil {
		return r.Cause
	}
	return "unknown"
}

func (c *Groups) lastRecord(g *group) *state.Rebalance {
	head, ok := c.View.Group(g.name)
	if !ok {
		return nil
	}
	for i := len(head.Rebalances) - 1; i >= 0; i-- {
		if r := head.Rebalances[i]; r.Kind == state.KindLegacy && r.Generation == g.row.Number {
			return r
		}
	}
	return nil
}

func (c *Groups) publishedNote(g *group) *core.Note {
	r := c.lastRecord(g)
	if r == nil {
		return nil
	}
	return core.NewNote("ZooKeeper-based group rebalanced", "group", g.name, "generation", r.Generation, "cause", r.Cause, "reason", r.Text,
		"before", r.Before, "after", r.After, "settled", time.Duration(r.WaitedMs)*time.Millisecond, "joins", len(g.joins))
}
