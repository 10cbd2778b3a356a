package consumer

import (
	"hash/fnv"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/groupcoord/assign"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/sticky"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/subscription"
	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/internal/id"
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
	if row.State = state.GroupStable; len(row.Members) == 0 {
		row.State, row.Protocol, row.Subscribed = state.GroupEmpty, "", 0
	}
	c.PutRow(g, d, 0, &statepb.PutGroup{ProtocolType: "consumer", Consumer: true, Delta: g.Row != nil && g.Row.Consumer && !d.KindChanged})
}

// Reads returns the sorted IDs of the existing topics that a member subscribes to. Its regex
// matches only topics that it is authorized to see.
func (c *Protocol) Reads(g *group.Group, m *state.Member) []id.TopicID {
	return slices.Clone(c.Subscriptions(g, []*state.Member{m})[0].IDs)
}

// assignorInput returns the assignable partitions, and the members sorted by ID.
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

// assign returns the group's assignor and the members' targets.
//
// Members of the consumer protocol vote, as in Kafka. But if the coordinator has taken over from the
// members' own assignors, one request for range decides: breaking its promise gives wrong results, and not
// just uneven load. Partitions then stay where they are, as far as that promise allows.
func (c *Protocol) assign(g *group.Group, members []assign.Member, partitions map[id.TopicID][]int32) (string, map[string]state.PartitionSet) {
	assignor, mixed := preferredAssignor(g.Members()), c.Others.Assigns(g.Name)
	if mixed { // the consumers' share may have changed since a target was set, so only what members read stays
		for i := range members {
			members[i].Has = retained(g.Member(members[i].ID).Consumer)
		}
	}
	reliesOnRange := func(m *state.Member) bool { return m.WantsRange() && (mixed || m.Classic()) }
	promiseHolds := !mixed && assignor == assign.Range || len(partitions) < 2 && assignor == assign.Uniform
	if promiseHolds || !slices.ContainsFunc(g.Members(), reliesOnRange) {
		return assignor, assign.Partitions(assignor, members, partitions)
	}
	input := make([]sticky.Member, len(members))
	for i, m := range members {
		input[i] = sticky.Member{Target: m.Has, Holds: retained(g.Member(m.ID).Consumer)}
		if i > 0 && slices.Equal(m.Topics, members[i-1].Topics) {
			input[i].Streams = input[i-1].Streams
			continue
		}
		input[i].Streams = map[id.TopicID]int{}
		for _, topic := range m.Topics {
			input[i].Streams[topic] = 1
		}
	}
	targets := map[string]state.PartitionSet{}
	place := sticky.Assign
	if mixed && onlyGains(g, members, partitions) {
		place = sticky.Extend
	}
	for i, target := range place(input, partitions, true) {
		targets[members[i].ID] = target
	}
	return assign.Range, targets
}

// retained returns the part of a member's target that it already has.
func retained(m *state.ConsumerMember) state.PartitionSet {
	var both state.PartitionSetBuilder
	m.Target.Each(func(p state.TopicIDPartition, _ int32) {
		if m.Assigned.Has(p) {
			both.Add(p.Topic, p.Partition)
		}
	})
	return both.Set()
}

// onlyGains reports whether nobody has joined, subscribed or lost a partition since the last assignment.
// What a regex matched then is not known.
func onlyGains(g *group.Group, members []assign.Member, partitions map[id.TopicID][]int32) bool {
	return !slices.ContainsFunc(members, func(m assign.Member) (changed bool) {
		was, is := g.Row.Member(m.ID), g.Member(m.ID).Consumer
		changed = was == nil || was.Consumer == nil || is.Regex != "" || !slices.Equal(was.Consumer.Topics, is.Topics)
		m.Has.Each(func(p state.TopicIDPartition, _ int32) {
			_, assignable := slices.BinarySearch(partitions[p.Topic], p.Partition)
			changed = changed || !assignable
		})
		return changed
	})
}

// preferredAssignor is the one that most members ask for (ConsumerGroup.computePreferredServerAssignor).
func preferredAssignor(members []*state.Member) string {
	votes := map[string]int{}
	for _, m := range members {
		votes[m.Consumer.Assignor]++
	}
	best := assign.Assignors[0]
	for _, a := range assign.Assignors {
		if votes[a] > votes[best] {
			best = a
		}
	}
	return best
}

// TopicsMoved consumes g.TopicsMoved, and requests a new epoch if the group's topics changed since
// its last assignment.
func (c *Protocol) TopicsMoved(g *group.Group) {
	p := g.TopicsMoved
	g.TopicsMoved = nil
	if p == nil || !g.IsConsumer() {
		return
	}
	if partitions, _ := c.assignorInput(g); digest(partitions) != g.Current().Subscribed {
		g.NewEpoch(p.Cause, p.Text)
	}
}

// RightsMoved requests a new epoch if an ACL change alters the target assignment.
func (c *Protocol) RightsMoved(g *group.Group) {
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
