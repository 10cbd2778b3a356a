package zookeeper

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// cycle returns the youngest claim or read on a cycle of sessions that wait for each other through h, nil if there is none. by is what
// h waits for.
func (c *Groups) cycle(h *parked, by id.SessionID) *parked {
	if by == 0 && h.gate == state.GateClaim {
		return nil
	}
	seen := map[id.SessionID]bool{}
	var path []*parked
	var walk func(*parked) bool
	walk = func(at *parked) bool {
		path = append(path, at)
		for _, s := range c.waitsFor(at) {
			if s == h.session {
				return true
			}
			next := c.waiting[s]
			if next == nil || seen[s] {
				continue
			}
			seen[s] = true
			if walk(next) {
				return true
			}
		}
		path = path[:len(path)-1]
		return false
	}
	if h.session == 0 || !walk(h) {
		return nil
	}
	var young *parked
	for _, p := range path {
		if p.gate != state.GateGenerations && (young == nil || p.order > young.order) {
			young = p
		}
	}
	return young
}

// waitsFor lists the sessions that a parked request waits for.
func (c *Groups) waitsFor(h *parked) []id.SessionID {
	g := c.groups[h.group]
	if g == nil {
		return nil
	}
	switch h.gate {
	case state.GateClaim:
		if by, waits := c.blocked(g, h); waits && by != 0 {
			return []id.SessionID{by}
		}
	case state.GateOffset:
		return c.readWaitsFor(g, h)
	case state.GateGenerations: // a join waits until those who claim have claimed
		var all []id.SessionID
		if g.row != nil && !g.row.Complete {
			for _, o := range g.claims {
				all = append(all, o.session)
			}
		}
		return all
	}
	return nil
}

// breakCycle lets the youngest waiter of a cycle go.
func (c *Groups) breakCycle(h *parked) {
	g := c.groups[h.group]
	if h.gate == state.GateClaim {
		c.refuseClaim(g, h, "deadlock: the partition's owner is waiting for a partition that this member holds")
		return
	}
	if i := slices.Index(g.reads, h); i >= 0 {
		g.reads = slices.Delete(g.reads, i, i+1)
		c.answer(g, h, &statepb.Result{})
	}
}
