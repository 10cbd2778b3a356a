package zookeeper

import "github.com/barnabas-mq/barnabas/internal/id"

// A small wildcard registration produces a generation that lists every topic. That counts toward
// max.metadata.bytes only once published, and thousands of groups could register in the meantime,
// so the space is reserved on admission.

// filters tracks the groups that have reserved metadata space.
type filters struct {
	reserved map[string]bool
	size     int      // bytes per reservation
	sizeAt   id.Index // log index at which size was computed
}

// showsAllTopics reports whether the published generation is already charged for a filter.
func (g *group) showsAllTopics() bool { return g.row != nil && g.row.AllTopics }

// checkFilterSpace returns why a wildcard registration does not fit in the metadata, or "".
func (c *Groups) checkFilterSpace(g *group, h *parked) string {
	f := &c.filters
	if h.reg.reg.Pattern == "static" || g.showsAllTopics() || f.reserved[g.name] {
		return ""
	}
	if f.sizeAt != c.View.Index() {
		f.size, f.sizeAt = c.View.FilterSize(), c.View.Index()
	}
	if why := c.View.FullForGroup(g.name, (len(f.reserved)+1)*f.size, c.cfg.MaxMetadata); why != "" {
		return "cannot register a topic filter: " + why
	}
	return ""
}

// admit proposes a registration, reserving space if it has a filter.
func (c *Groups) admit(g *group, h *parked) {
	if h.reg.ok && h.reg.reg.Pattern != "static" {
		g.filterPendingUntil = c.Now + pendingJoinTimeout
		c.turnFilterSpace(g)
	}
	c.proposeRequest(h)
}

// turnFilterSpace keeps the reservation until the generation is published or the registration has
// failed to appear.
func (c *Groups) turnFilterSpace(g *group) {
	if g.showsAllTopics() {
		g.filterPendingUntil = 0
	}
	switch {
	case g.filterPendingUntil > c.Now:
		c.filters.reserved[g.name] = true
		g.wake(c.At(g.filterPendingUntil))
	case g.want.all && !g.showsAllTopics():
		c.filters.reserved[g.name] = true
	default:
		delete(c.filters.reserved, g.name)
	}
}
