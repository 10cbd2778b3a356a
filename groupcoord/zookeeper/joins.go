package zookeeper

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// join admits a registration, or parks it if it is incompatible. joinSettled then holds the
// response until a generation includes the member.
func (c *Groups) join(g *group, h *parked) {
	if c.rejectionReason(g, h) != "" {
		h.gate = state.GateDialect
		c.park(&g.incompatible, h)
		c.turn(g)
		return
	}
	c.admit(g, h)
}

func (c *Groups) joinSettled(g *group, h *parked, res *statepb.Result) {
	if res.Code == statepb.Code_NODE_EXISTS {
		// A repeated create by the same session joins the pending one.
		if own, ok := c.alreadyRegistered(h); ok && (h.req.Repeat || !c.isShown(g, h)) {
			res = own
		}
	}
	if res.Code != statepb.Code_OK {
		c.Do(core.Action{Request: h.req.ID, Reply: res})
		return
	}
	if h.proposal.GetTick() != nil && h.reg.ok {
		g.pendingJoins = append(g.pendingJoins, pendingJoin{h.memberID, h.reg.reg.Dialect.Family(), c.Now + pendingJoinTimeout})
	}
	h.result, h.gate = res, state.GateGenerations
	c.park(&g.joins, h)
}

// pendingJoin is an admitted registration whose multi may still be in flight. It times out, because
// the coordinator is not notified if the multi fails.
type pendingJoin struct {
	memberID, family string
	until            time.Duration
}

// pendingJoinTimeout covers a multi that still waits for a claim, yet ends before the registrations
// that it blocks are rejected.
const pendingJoinTimeout = ClaimBound + time.Second

func (c *Groups) turnPendingJoins(g *group) {
	g.pendingJoins = slices.DeleteFunc(g.pendingJoins, func(x pendingJoin) bool { return x.until <= c.Now })
	if len(g.pendingJoins) > 0 {
		g.wake(g.pendingJoins[0].until)
	}
}

// alreadyRegistered returns a successful result if the create was already applied, through an
// earlier coordinator or an earlier connection of the session.
func (c *Groups) alreadyRegistered(h *parked) (*statepb.Result, bool) {
	b := h.req.Command.GetCreateZnode()
	if b == nil {
		return nil, false
	}
	z, ok := c.View.Znode(b.Path)
	if !ok || h.session == 0 || id.SessionID(z.Stat.EphemeralOwner) != h.session || !bytes.Equal(z.Data, b.Data) {
		return nil, false
	}
	return &statepb.Result{Path: b.Path, Zxid: int64(c.View.ZXID()), Index: uint64(c.View.Index())}, true
}

// isShown reports whether the published generation includes the member's current registration, or
// waiting for that is pointless.
func (c *Groups) isShown(g *group, h *parked) bool {
	z, ok := c.View.Znode(state.GroupDir(g.name) + "/ids/" + h.memberID)
	if !ok || id.SessionID(z.Stat.EphemeralOwner) != h.session || !c.showsGenerations(g) {
		return true // deleted, owned by another session, or generations are off
	}
	p := c.registration(g, h.memberID, z)
	if !p.ok {
		return true // invalid registrations are never published
	}
	return g.row != nil && !g.row.Withdrawn && g.shownKey(h.memberID) == p.key
}

func (c *Groups) turnJoins(g *group) {
	g.joins = slices.DeleteFunc(g.joins, func(h *parked) bool {
		if (!g.takeDue(h, &c.Cost) || !c.isShown(g, h)) && c.mayHold(g, h) {
			h.waited = !g.coordinated // a first view takes only one more log entry
			return false
		}
		c.answer(g, h, h.result)
		return true
	})
}

// rejectionReason returns why a registration cannot be admitted, or "". Either its assignor is
// incompatible with the current members' or the metadata is full.
func (c *Groups) rejectionReason(g *group, h *parked) string {
	if !h.reg.ok {
		return ""
	}
	if why := cmp.Or(c.checkFilterSpace(g, h), c.others.Refuse(g.name, h.memberID, h.reg.reg)); why != "" {
		return why
	}
	if !c.View.GateOn(g.name, state.GateDialect) {
		return ""
	}
	c.refresh(g)
	mine, others := h.reg.reg.Dialect.Family(), len(g.want.members)
	others -= g.families[mine]
	if own := g.regs[h.memberID]; own.ok && own.reg.Dialect.Family() != mine {
		others--
	}
	other := others > 0 || slices.ContainsFunc(g.pendingJoins, func(x pendingJoin) bool { return x.memberID != h.memberID && x.family != mine })
	for _, a := range c.proposing {
		if a.group == g.name && a.gate == "" && a.memberID != h.memberID && a.reg.ok && a.reg.reg.Dialect.Family() != mine {
			other = true
		}
	}
	if other {
		return "the group has members from another library with an incompatible assignment algorithm"
	}
	return ""
}

// turnIncompatible admits parked registrations once the conflict is gone, and rejects them when the
// hold ends. Old clients retry a rejection immediately and forever, so the hold keeps them from
// spinning.
func (c *Groups) turnIncompatible(g *group) {
	for _, h := range slices.Clone(g.incompatible) {
		why := c.rejectionReason(g, h)
		if why != "" && c.Now < h.since+CompleteWithin && c.mayHold(g, h) {
			h.waited = true
			g.wake(h.since + CompleteWithin)
			continue
		}
		i := slices.Index(g.incompatible, h)
		g.incompatible = slices.Delete(g.incompatible, i, i+1)
		if why == "" {
			c.stopWaiting(h)
			h.gate = ""
			c.admit(g, h)
			continue
		}
		c.ExplainRefusal(g.name, h.memberID, why)
		c.answer(g, h, &statepb.Result{Code: statepb.Code_NODE_EXISTS, Text: why})
	}
}
