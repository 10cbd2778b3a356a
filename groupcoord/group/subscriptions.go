package group

import (
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord/internal/subscription"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Subscriptions returns the topics of each of members, which belong to g or are joining it.
func (c *Groups) Subscriptions(g *Group, members []*state.Member) []*subscription.Topics {
	const versionsPerMember = 3 // as requested, as drafted and as stored
	g.subscriptions.Trim(versionsPerMember * max(len(members), len(g.Members())+len(g.Joins)))
	return c.resolver.Resolve(c.View, c.Config.Sees, &g.subscriptions, members)
}

// Readers counts the members of a consumer group that read each topic.
func (c *Groups) Readers(g *Group) *subscription.Readers {
	assigned := slices.DeleteFunc(slices.Clone(g.Members()), func(m *state.Member) bool { return m.Consumer == nil })
	resolved := c.Subscriptions(g, assigned)
	return g.subscriptions.Readers(c.View, resolved)
}
