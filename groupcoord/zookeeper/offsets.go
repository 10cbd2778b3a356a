package zookeeper

import (
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// awaitOffsets holds an offset read until the partitions' owners from earlier generations have
// committed and released them.
func (c *Groups) awaitOffsets(g *group, h *parked) {
	if len(c.readBlockers(g, h)) == 0 {
		c.Do(core.Action{Request: h.req.ID, Reply: &statepb.Result{Index: uint64(c.View.Index())}})
		return
	}
	bound := ClaimBound
	if h.session == 0 {
		bound = FetchBound
	}
	h.until = c.deadline(h, bound)
	c.park(&g.reads, h)
	c.turn(g)
}

// readBlockers lists what a read waits for: owners' sessions, 0 for a transaction or reservation.
func (c *Groups) readBlockers(g *group, h *parked) []id.SessionID {
	var by []id.SessionID
	for _, p := range h.req.Command.GetAwaitOffsets().GetPartitions() {
		if s, waits := c.View.OffsetWaits(h.session, g.name, p.Topic, p.Partition); waits {
			by = append(by, s)
		}
	}
	return by
}

func (c *Groups) turnReads(g *group) {
	for _, h := range slices.Clone(g.reads) {
		if h.until > c.Now && !g.takeDue(h, &c.Cost) {
			g.wake(h.until)
			continue
		}
		by := c.readBlockers(g, h)
		if !h.aborts && slices.ContainsFunc(by, func(s id.SessionID) bool { return s != 0 }) {
			c.limitHandover(g, h)
		}
		if len(by) > 0 && h.until <= c.Now && c.abortFor(g, h, h.req.Command.GetAwaitOffsets().GetPartitions()...) {
			continue
		}
		if len(by) > 0 && h.until > c.Now {
			g.wake(h.until)
			h.waited = true
			continue
		}
		if i := slices.Index(g.reads, h); i >= 0 {
			g.reads = slices.Delete(g.reads, i, i+1)
			c.answer(g, h, &statepb.Result{})
		}
	}
}
