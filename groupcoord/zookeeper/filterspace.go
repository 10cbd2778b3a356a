package zookeeper

import "github.com/barnabas-mq/barnabas/internal/id"

// A short registration with a topic filter makes a generation that has the names of all topics. The metadata weighs that when it is published, and
// thousands may be asked for until then. So the room is promised when the registration is let in.

// filters are the groups that have been promised room.
type filters struct {
	reserved map[string]bool
	size     int      // of each
	sizeAt   id.Index // when it was found
}

// showsAllTopics reports whether the published generation is weighed with a filter.
func (g *group) showsAllTopics() bool { return g.row != nil && g.row.AllTopics }

// noRoom tells why a registration has to stay out; "": it need not.
func (c *Groups) checkFilterSpace(g *group, h *parked) string {
	f := &c.filters
	if h.reg.reg.Pattern == "static" || g.showsAllTopics() || f.reserved[g.name] {
		return ""
	}
	if f.sizeAt != c.View.Index() {
		f.size, f.sizeAt = c.View.FilterSize(), c.View.Index()
	}
	if why := c.View.FullForMembersBeside((len(f.reserved)+1)*f.size, c.cfg.MaxMetadata); why != "" {
		return "cannot register a topic filter: " + why
	}
	return ""
}

// letIn has a registration carried out.
func (c *Groups) admit(g *group, h *parked) {
	if h.reg.ok && h.reg.reg.Pattern != "static" {
		g.filterPendingUntil = c.Now + pendingJoinTimeout
		c.turnFilterSpace(g)
	}
	c.proposeRequest(h)
}

// turnRoom keeps the promise until the generation is weighed, or the registration has not come.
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
