package consumer

import (
	"hash/fnv"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/groupcoord/assign"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/subscription"
	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Plan computes the draft's new epoch, if one was requested, and builds the deferred responses.
func (c *Protocol) Plan(g *group.Group) {
	d := g.Draft
	if d == nil || d.NewEpoch == nil {
		return
	}
	row := &d.Row
	row.Generation = max(g.Highest, row.Generation, 1) + 1 // a new group's first is 2, as at Kafka
	row.ProtocolType, row.Consumer = "consumer", true
	partitions, seats := c.assignorInput(g)
	row.Subscribed = digest(partitions)
	var targets map[string]state.PartitionSet
	row.Protocol, targets = c.assign(g, seats, partitions)
	for i, m := range row.Members {
		if to := targets[m.ID]; !to.Equal(m.Consumer.Target) {
			n, cm := *m, *m.Consumer
			cm.Target, n.Consumer = to, &cm
			row.Members[i] = &n
			d.Touch(m.ID)
		}
	}
	c.Explain(g)
	replies := d.Replies
	d.Replies, d.NewEpoch = nil, nil
	for _, t := range replies {
		c.Tell(g, t)
	}
}

// PutGroup proposes a draft, as a delta unless the group is new or changed its type.
func (c *Protocol) PutGroup(g *group.Group, d *group.Draft) {
	row := &d.Row
	row.State = state.GroupStable
	if len(row.Members) == 0 {
		row.State, row.Protocol, row.Subscribed = state.GroupEmpty, "", 0
	}
	c.PutRow(g, d, &statepb.PutGroup{
		ProtocolType: "consumer",
		Consumer:     true,
		Delta:        g.Row != nil && g.Row.Consumer && !d.KindChanged,
	})
}

// Reads returns the sorted IDs of the existing topics that a member subscribes to. Its regex
// matches only topics that it is authorized to see.
func (c *Protocol) Reads(g *group.Group, m *state.Member) []id.TopicID {
	return slices.Clone(c.Subscriptions(g, []*state.Member{m})[0].IDs)
}

// assignorInput returns the assignable partitions, and the members sorted by ID.
//
// In a mixed group, the assignable partitions are those that the ZooKeeper-based consumers leave
// (Others.Partitions). Members with equal subscriptions share one *subscription.Topics, so each subscription is
// visited once.
func (c *Protocol) assignorInput(g *group.Group) (map[id.TopicID][]int32, []assign.Member) {
	partitions, seats := map[id.TopicID][]int32{}, []assign.Member{}
	added := map[*subscription.Topics]bool{}
	for i, topics := range c.Subscriptions(g, g.Members()) {
		m := g.Members()[i]
		seats = append(seats, assign.Member{ID: m.ID, Instance: m.Instance, Topics: topics.IDs, Has: m.Consumer.Target})
		if added[topics] {
			continue
		}
		added[topics] = true
		for _, t := range topics.IDs {
			if _, ok := partitions[t]; !ok {
				row, _ := c.View.TopicByID(t)
				partitions[t] = c.Others.Partitions(g.Name, row)
			}
		}
	}
	slices.SortFunc(seats, func(a, b assign.Member) int { return strings.Compare(a.ID, b.ID) })
	return partitions, seats
}

// digest hashes the assignable partitions.
func digest(partitions map[id.TopicID][]int32) uint64 {
	topics := slices.SortedFunc(maps.Keys(partitions), state.CompareTopicIDs)
	h := fnv.New64a()
	for _, t := range topics {
		_, _ = h.Write(t[:])
		for _, n := range partitions[t] {
			_, _ = h.Write([]byte{byte(n), byte(n >> 8), byte(n >> 16), byte(n >> 24)})
		}
		_, _ = h.Write([]byte{0xff, 0xff, 0xff, 0xff})
	}
	return h.Sum64()
}

// TopicsMoved consumes g.TopicsMoved, and requests a new epoch if the group's topics changed since its last
// assignment. Row.Subscribed is the digest of the partitions that were assignable then.
func (c *Protocol) TopicsMoved(g *group.Group) {
	p := g.TopicsMoved
	g.TopicsMoved = nil
	if p == nil || !g.IsConsumer() {
		return
	}
	// In a mixed group with member views, the targets are planned together with those of the ZooKeeper-based
	// consumers, and can change although the partitions do not (lagsBehindPlan).
	if partitions, members := c.assignorInput(g); digest(partitions) != g.Current().Subscribed || c.lagsBehindPlan(g, members, partitions) {
		g.NewEpochFor(*p)
	}
}

// ACLsChanged requests a new epoch if an ACL change alters the target assignment.
func (c *Protocol) ACLsChanged(g *group.Group) {
	row := g.Current()
	if !g.IsConsumer() || !slices.ContainsFunc(row.Members, func(m *state.Member) bool { return m.Principal != "" }) {
		return
	}
	partitions, seats := c.assignorInput(g)
	_, targets := c.assign(g, seats, partitions)
	if slices.ContainsFunc(row.Members, func(m *state.Member) bool { return !targets[m.ID].Equal(m.Consumer.Target) }) {
		g.NewEpoch("topics", "the set of topics that members are authorized to describe changed")
	}
}

// ReadsAny reports whether a member subscribes to any of topics, which need not exist. Calling
// Reads instead would take seconds with thousands of topics and hundreds of regexes.
func ReadsAny(row *state.Group, topics []string) bool {
	return slices.ContainsFunc(row.Members, func(m *state.Member) bool {
		filter, _ := topicfilter.Compile(m.Consumer.Regex)
		return slices.ContainsFunc(topics, func(t string) bool {
			_, named := slices.BinarySearch(m.Consumer.Topics, t)
			return named || m.Consumer.Regex != "" && filter != nil && filter.Match(t)
		})
	})
}
