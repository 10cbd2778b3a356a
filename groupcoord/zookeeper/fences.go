package zookeeper

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// fenceBeat is how often connections of expired members are looked at: whether they are to be cut off, and whether they are gone.
const fenceBeat = time.Second

// unfenced lists the connections that are to be cut off from a partition before it gets another owner: they fetched it when the session of
// its last one expired, and may go on. Only those from its host that are surely the member's (readerOf), or under the group's name: others on the
// same machine may fetch the same partition.
func (c *Groups) unfenced(g *group, tp id.TopicPartition, claimer string) []core.Fetcher {
	f := g.fetchers[tp]
	if f == nil || f.member == claimer || !c.View.GateOn(g.name, state.GateFence) {
		return nil
	}
	live := c.liveFetches(f, tp)
	return slices.DeleteFunc(slices.Clone(f.fetch), func(x core.Fetcher) bool {
		return !f.isOf(g.name, x) || !slices.ContainsFunc(live, x.Is) || c.View.Fence(x.Broker, x.Epoch, x.Conn, tp.Topic, tp.Partition) != nil
	})
}

// turnFences cuts connections of an expired member off from the partitions that others claim, or have, before the claims are granted;
// and lifts what is over.
func (c *Groups) turnFences(g *group) {
	fences := c.fencesOf(g)
	g.fenced = len(fences) > 0
	if len(g.fetchers) == 0 && !g.fenced {
		return
	}
	claimed := map[id.TopicPartition]bool{}
	for _, h := range g.claims {
		if member, _ := c.View.MemberOf(h.session, g.name); g.row.Reservation(h.topic, h.partition) == nil {
			tp := id.TopicPartition{Topic: state.OwnersTopic(h.topic), Partition: h.partition}
			claimed[tp] = len(c.unfenced(g, tp, member)) > 0
		}
	}
	if row, _ := c.View.Group(g.name); row != nil && len(row.Members) > 0 { // members by Kafka's protocols are given partitions without a claim
		for tp := range g.fetchers {
			claimed[tp] = claimed[tp] || len(c.unfenced(g, tp, "")) > 0
		}
	}
	for _, tp := range sortedPartitions(g.fetchers) {
		if claimed[tp] || c.Now >= g.fenceAt {
			c.turnFence(g, g.fetchers[tp], tp, claimed[tp])
		}
	}
	if c.Now >= g.fenceAt {
		g.fenceAt = c.Now + fenceBeat
		c.liftFences(g, fences)
	}
	g.wake(g.fenceAt)
}

func (c *Groups) turnFence(g *group, f *reservedFetch, tp id.TopicPartition, claimed bool) {
	has := c.View.Holding(g.name, tp.Topic, tp.Partition)
	if has.Reserved != nil {
		return
	}
	owner := has.Consumer
	if len(c.liveFetches(f, tp)) == 0 || owner == f.member {
		delete(g.fetchers, tp)
		return
	}
	cut := &statepb.FenceFetches{Group: g.name, Member: f.member}
	if (claimed || owner != "") && c.Now >= f.asked+core.RetryAfter {
		for _, x := range c.unfenced(g, tp, owner) {
			cut.Fetches = append(cut.Fetches, x.From(tp))
		}
	}
	if len(cut.Fetches) > 0 {
		f.asked = c.Now
		c.fence(cut)
		c.Do(core.Action{Count: &core.Count{Gate: string(state.GateFence)}, Note: core.NewNote("group: fencing an expired member's connections from a reassigned partition",
			"group", g.name, "member", f.member, "topic", tp.Topic, "partition", tp.Partition)})
	}
}

func (c *Groups) fence(cmd *statepb.FenceFetches) {
	c.Propose(&statepb.Command{Body: &statepb.Command_FenceFetches{FenceFetches: cmd}})
}

// fencesOf lists a group's fences.
func (c *Groups) fencesOf(g *group) (all []*state.Fence) {
	c.View.Fences(func(f *state.Fence) bool {
		if f.Group == g.name {
			all = append(all, f)
		}
		return true
	})
	return all
}

// liftFences ends the fences whose connections are gone, and those of a member that has the partition again, whoever set them.
func (c *Groups) liftFences(g *group, fences []*state.Fence) {
	lift := &statepb.FenceFetches{Group: g.name, Lift: true}
	for _, f := range fences {
		tp := id.TopicPartition{Topic: f.Topic, Partition: f.Partition}
		x := core.Fetcher{Broker: f.Broker, Epoch: f.Epoch, Conn: f.Conn}
		gone := c.Now >= ReportsBegin && !slices.ContainsFunc(c.fetching(tp), x.Is)
		if gone || c.View.Holding(g.name, f.Topic, f.Partition).Consumer == f.Member || !c.View.GateOn(g.name, state.GateFence) {
			lift.Fetches = append(lift.Fetches, x.From(tp))
		}
	}
	if len(lift.Fetches) > 0 {
		c.fence(lift)
	}
}

// liveFetches are the connections of f that still fetch. A new coordinator has no reports yet: then all of them.
func (c *Groups) liveFetches(f *reservedFetch, tp id.TopicPartition) []core.Fetcher {
	if c.Now < ReportsBegin {
		return f.fetch
	}
	now := c.fetching(tp)
	return slices.DeleteFunc(slices.Clone(f.fetch), func(x core.Fetcher) bool { return !slices.ContainsFunc(now, x.Is) })
}

func sortedPartitions[V any](m map[id.TopicPartition]V) []id.TopicPartition {
	keys := make([]id.TopicPartition, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b id.TopicPartition) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return keys
}
