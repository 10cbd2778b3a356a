package zookeeper

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// parked is a request that is answered later.
type parked struct {
	req     core.Request
	gate    state.Gate
	group   string
	session id.SessionID // 0: not of a session
	since   time.Duration
	until   time.Duration
	order   int

	proposal  *statepb.Command // when its turn has come
	memberID  string           // of a join
	reg       parsed           // of a join: what it registers
	result    *statepb.Result
	topic     string // of a claim, as in its path
	partition int32
	tries     int
	check     bool          // for a cycle of waits
	due       bool          // what it waits for may have come: look at it
	waited    bool          // it was not answered at once
	kept      time.Duration // since when a reservation keeps it waiting; never: none does
	aborts    bool          // the transaction that a claim waited for
}

// spender is a session at one of the gates: what it waits there for one partition after the other it waits for in all.
type spender struct {
	session id.SessionID
	gate    state.Gate
}

// gateUse is how much a gate was used for a generation.
type gateUse struct {
	n     int
	total time.Duration
}

// takenKey is a partition that a claim names.
type takenKey struct {
	group, topic string
	partition    int32
}

// park keeps a request until it can be answered. Its session waits from now on: see cycle.
func (c *Groups) park(list *[]*parked, h *parked) {
	i, _ := slices.BinarySearchFunc(*list, h, func(a, b *parked) int { return a.order - b.order })
	*list = slices.Insert(*list, i, h)
	h.check, h.due = true, true
	if h.session != 0 {
		c.waiting[h.session] = h
	}
}

// carryOut proposes what a request has waited for.
func (c *Groups) carryOut(h *parked) {
	c.asked[h.req.ID] = h
	if h.gate == state.GateClaim {
		c.taken[takenKey{h.group, h.topic, h.partition}]++
	}
	c.Do(core.Action{Request: h.req.ID, Propose: h.proposal})
}

// noLongerAsked forgets that a request's command is being proposed.
func (c *Groups) noLongerAsked(h *parked) {
	delete(c.asked, h.req.ID)
	if h.gate != state.GateClaim {
		return
	}
	k := takenKey{h.group, h.topic, h.partition}
	if c.taken[k]--; c.taken[k] <= 0 {
		delete(c.taken, k)
	}
}

func (c *Groups) isAsked(group string) bool {
	for _, h := range c.asked {
		if h.group == group {
			return true
		}
	}
	return false
}

// answer ends a parked request.
func (c *Groups) answer(g *group, h *parked, res *statepb.Result) {
	c.stopWaiting(h)
	if f := g.failed[h.session]; f != nil {
		f.at = c.Now // it was silent because it waited
	}
	c.spent(g, h)
	res.Index = max(res.Index, uint64(c.View.Index())) // the client is answered from a view that shows why
	c.Do(core.Action{Request: h.req.ID, Reply: res})
}

func (c *Groups) stopWaiting(h *parked) {
	if c.waiting[h.session] == h {
		delete(c.waiting, h.session)
	}
}

// budget bounds a request by what its session has waited at the gate already in this attempt. What a new coordinator would have to refuse at
// once has until it can know what the brokers report.
func (c *Groups) budget(g *group, h *parked, bound time.Duration) {
	h.until = h.since + bound
	if h.session == 0 {
		return
	}
	if w := h.req.Waited; w > 0 {
		h.until = max(h.until, h.since+w+ReportsBegin)
	}
	k := spender{h.session, h.gate}
	began, ok := g.budget[k]
	if !ok || began+bound+attemptPause < c.Now {
		began = h.until - bound
		g.budget[k] = began
	}
	h.until = min(h.until, began+bound)
}

// looksAt reports whether a request that waits is to be looked at in this turn.
func (g *group) looksAt(h *parked, work *Work) bool {
	if !h.due && !g.all {
		return false
	}
	h.due = false
	work.Looked++
	return true
}

// dueOf has what a member waits for looked at: its registration has changed.
func (g *group) dueOf(memberID string, session id.SessionID) {
	for _, h := range g.joins {
		h.due = h.due || h.memberID == memberID
	}
	for _, list := range [][]*parked{g.claims, g.reads} {
		for _, h := range list {
			h.due = h.due || h.session == session
		}
	}
}

// dueFor has what waits for a partition looked at.
func (g *group) dueFor(topic string, partition int32) {
	for _, h := range g.claims {
		h.due = h.due || h.partition == partition && state.OwnersTopic(h.topic) == topic
	}
	for _, h := range g.reads {
		h.due = h.due || slices.ContainsFunc(h.req.Command.GetAwaitOffsets().GetPartitions(), func(p *statepb.OwnedPartition) bool {
			return p.Partition == partition && state.OwnersTopic(p.Topic) == topic
		})
	}
}

// spent counts for how long a request was parked.
func (c *Groups) spent(g *group, h *parked) {
	if !h.waited {
		return
	}
	c.count(g, h.gate, c.Now-h.since)
	if h.kept != core.Never {
		c.count(g, state.GateReservation, c.Now-h.kept)
	}
}

func (c *Groups) count(g *group, gate state.Gate, held time.Duration) {
	u := g.used[gate]
	g.used[gate] = gateUse{u.n + 1, u.total + held}
	c.Do(core.Action{Count: &core.Count{Gate: string(gate), Held: held}})
}
