package coordinator

import (
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A group may have consumers by ZooKeeper and members by Kafka's protocols at once. The consumers compute their own assignment from the list of members
// that they are shown. We add placeholders to that list. The partitions that fall to the placeholders go to the members by Kafka's protocols, and
// the coordinator assigns them as in any consumer group.
//
// When who reads what changes, other partitions fall to the placeholders. That goes in three steps, and each follows from the state:
//
//	give up   the coordinator assigns what the next list would leave (Partitions), so members give up the rest
//	publish   consumers are shown the next list when no member has anything that it does not leave (GaveUp)
//	receive   a member is given what the published list leaves, once no consumer owns it any more (Free)
//
// That a partition has one holder does not rest on this: Apply refuses a claim of what a member has, and a put that gives what an owner znode or a
// reservation keeps.

// plan is how a group is shared, computed from one state of it.
type plan struct {
	key     planKey
	readers map[string]int
	view    *state.View // that it was last found to hold in, at that time, unless a draft was being made
	at      time.Duration

	// why tells why no members by Kafka's protocols can be in the group; "": they can.
	why          string
	idle         string            // why they get no partition of the topics that the consumers read; "": they get their part
	assignors    predict.Assignors // that the consumers may use
	placeholders []predict.Member
	published    predict.Layout // as published
	next         predict.Layout // as it would be published now
}

// planKey is equal while nothing has changed that a plan is computed from.
type planKey struct {
	group   *state.Group
	legacy  *state.Legacy
	topics  uint64
	parked  int    // that have waited for a while
	granted int    // that were granted and tell how members compute
	readers string // how many members by Kafka's protocols read each topic, those that are just joining included
	off     bool
	acls    id.Index // of rights, as last looked at
	dirs    int32    // of owners
}

// sharing is where members of several kinds share a group, in this term.
type mixedGroups struct {
	*Coordinator
	groups  map[string]*plan
	asked   map[string]string // the placeholders that were asked for, by group
	counted map[string]*plan  // by which zookeeper has counted claims, by group
}

func newMixedGroups(of *Coordinator) *mixedGroups {
	return &mixedGroups{Coordinator: of, groups: map[string]*plan{}, asked: map[string]string{}, counted: map[string]*plan{}}
}

// hasConsumers reports whether a group has consumers by ZooKeeper, live or still shown, or what they have left behind.
func (c *mixedGroups) hasConsumers(group string) bool {
	if c.View.HasConsumers(group) {
		return true
	}
	row, ok := c.View.Legacy(group)
	return ok && (len(row.Reserved) > 0 || !row.Withdrawn && slices.ContainsFunc(row.Members, func(m *state.Shown) bool { return !m.Placeholder }))
}

// plan is the present one.
func (c *mixedGroups) plan(group string) *plan {
	m, g := c.groups[group], c.All[group]
	settled := g == nil || g.Draft == nil
	if m != nil && settled && m.view == c.View && m.at == c.Now {
		return m
	}
	modern := c.readers(group)
	if key := c.keyOf(group, modern); m == nil || m.key != key {
		m = &plan{key: key, readers: modern}
		m.compute(c, group)
		c.groups[group] = m
	}
	if m.view, m.at = nil, c.Now; settled {
		m.view = c.View
	}
	return m
}

// readers counts the members by Kafka's protocols by the topics that they read.
func (c *mixedGroups) readers(group string) map[string]int {
	readers := map[string]int{}
	if row, ok := c.View.Group(group); c.All[group] == nil && (!ok || len(row.Members) == 0) {
		return readers
	}
	g := c.Get(group)
	for _, o := range g.Members() {
		if o.Consumer != nil {
			for _, t := range c.consumer.Reads(g, o) {
				readers[c.TopicName(t)]++
			}
		}
	}
	return readers
}

func (c *mixedGroups) keyOf(group string, modern map[string]int) planKey {
	k := planKey{off: !c.View.GateOn(group, state.GateGenerations), readers: fmt.Sprint(modern)}
	k.group, _ = c.View.Group(group)
	k.legacy, _ = c.View.Legacy(group)
	h := fnv.New64a()
	c.View.Topics(func(t *state.Topic) bool {
		_, _ = h.Write(t.ID[:])
		_, _ = h.Write([]byte{byte(t.Partitions), byte(t.Partitions >> 8), byte(t.Partitions >> 16), byte(t.Partitions >> 24)})
		return true
	})
	k.topics = h.Sum64()
	if z, ok := c.View.Znode(state.GroupDir(group) + "/owners"); ok && c.Config.Sees != nil {
		k.dirs = z.Stat.Children
	}
	k.acls = c.acls.applied
	k.granted, k.parked = c.zookeeper.CountClaims(group)
	return k
}

func (m *plan) compute(c *mixedGroups, group string) {
	row := m.key.legacy
	shown := row != nil && row.Number > 0 && !row.Withdrawn && len(row.Members) > 0
	var raw []predict.Consumer
	var nodes []*state.Znode
	c.View.Members(group, func(memberID string, z *state.Znode) bool {
		if reg, ok := c.zookeeper.Registration(group, memberID, z); ok { // others are never shown
			raw, nodes = append(raw, predict.Consumer{ID: memberID, Registration: reg}), append(nodes, z)
		}
		return true
	})
	var names []string
	counts, seen := map[string][]int32{}, c.seenBy(nodes, group, m.readers)
	c.View.Topics(func(t *state.Topic) bool {
		if !state.InternalTopic(t.Name) {
			if seen(t.Name) {
				names = append(names, t.Name)
			}
			counts[t.Name] = state.AllPartitions(t.Partitions)
		}
		return true
	})
	var err error
	m.assignors = predict.AssignorsOf(row)
	if shown {
		err = m.computeNow(c, group, names)
	}
	if !shown || !slices.ContainsFunc(raw, func(r predict.Consumer) bool { return row.Shows(r.ID) != nil }) {
		m.assignors = predict.AnyAssignor // of the next ones nobody has seen a claim
	}
	err = errors.Join(err, m.computeNext(c, group, raw, names, counts))
	switch {
	case err != nil:
		m.why, _, _ = strings.Cut(err.Error(), "\n")
	case m.key.off && len(raw) > 0:
		m.why = fmt.Sprintf("the group's gate %q is off, and mixed groups require it: remove it from legacy.gates.off", state.GateGenerations)
	}
}

// seenBy tells which topics the filters of some registrations can mean: those that their writers may see. Placeholders must have no others, since a
// consumer fails at a topic that it may not see. If no writer is known, they are taken to see what the group reads.
func (c *mixedGroups) seenBy(registrations []*state.Znode, group string, readers map[string]int) func(topic string) bool {
	if c.Config.Sees == nil {
		return func(string) bool { return true }
	}
	byWriter := map[state.Writer]func(string) bool{}
	for _, z := range registrations {
		if w := z.Writer; w != nil && byWriter[*w] == nil {
			byWriter[*w] = c.Config.Sees.OfWriter(c.View, *w)
		}
	}
	if sights := slices.Collect(maps.Values(byWriter)); len(sights) > 0 {
		return func(topic string) bool {
			return slices.ContainsFunc(sights, func(sees func(string) bool) bool { return sees(topic) })
		}
	}
	return func(topic string) bool {
		_, claimed := c.View.Znode(state.GroupDir(group) + "/owners/" + topic)
		return claimed || readers[topic] > 0
	}
}

// computeNow is for the list of members that is published. It also learns which assignor the consumers use.
func (m *plan) computeNow(c *mixedGroups, group string, names []string) error {
	row := m.key.legacy
	var all []predict.Consumer
	var nodes []*state.Znode
	for _, s := range row.Members {
		if reg, ok := c.zookeeper.Shown(group, s); ok {
			all, nodes = append(all, predict.Consumer{ID: s.ID, Registration: reg}), append(nodes, &s.Node)
		}
	}
	if row.AllTopics {
		seen := c.seenBy(nodes, group, m.readers)
		names = slices.DeleteFunc(slices.Clone(row.All), func(topic string) bool { return !seen(topic) })
	}
	counts := map[string][]int32{}
	for _, t := range row.Topics {
		counts[t.Name] = state.AllPartitions(t.Partitions)
	}
	members, err := predict.MembersShown(group, all, names)
	if err = cmp.Or(err, c.tooCostly(all)); err != nil {
		m.published = predict.AllTheirs(all)
		return err
	}
	granted, waiting := c.zookeeper.Claims(group, row)
	var fits bool
	m.assignors, fits = m.assignors.Learn(members, counts, append(granted, waiting...))
	if !fits && !row.Complete { // some of what was granted may come from the view before
		m.assignors, fits = predict.AssignorsOf(row).Learn(members, counts, waiting)
	}
	if !fits {
		err = fmt.Errorf("the assignment of its ZooKeeper-based consumers matches neither range nor roundrobin")
	}
	m.published = predict.LayoutOf(m.assignors, group, members, counts)
	return err
}

// computeNext is for the list that would be published now, with the placeholders that the other members need.
func (m *plan) computeNext(c *mixedGroups, group string, raw []predict.Consumer, names []string, counts map[string][]int32) error {
	members, err := predict.MembersOf(raw, names)
	if err = cmp.Or(err, c.tooCostly(raw)); err != nil {
		m.next = predict.AllTheirs(raw)
		return err
	}
	if slices.ContainsFunc(members, func(p predict.Member) bool { return p.KafkaNode }) {
		m.assignors = predict.Range.Only()
	}
	if m.placeholders, err = m.assignors.Placeholders(group, members, counts, m.readers); err != nil {
		m.idle = err.Error()
	}
	m.next = predict.LayoutOf(m.assignors, group, append(slices.Clone(members), m.placeholders...), counts)
	return nil
}

// tooCostly is predict.TooCostly, unless topics may be hidden: a refusal would tell of their names.
func (c *mixedGroups) tooCostly(members []predict.Consumer) error {
	if c.Config.Sees != nil {
		return nil
	}
	return predict.TooCostly(members)
}

// Partitions is group's.
func (c *mixedGroups) Partitions(group string, t *state.Topic) []int32 {
	all := state.AllPartitions(t.Partitions)
	if !c.hasConsumers(group) {
		return all
	}
	m := c.plan(group)
	return slices.DeleteFunc(all, func(n int32) bool { return !m.next.Leaves(t.Name, n) })
}

// Free is group's.
func (c *mixedGroups) Free(group string, t id.TopicID, partition int32) bool {
	topic := c.TopicName(t)
	if !c.hasConsumers(group) && !c.View.HasOwners(group) {
		return true
	}
	if has := c.View.Holding(group, topic, partition); has.Owner != nil || has.Reserved != nil {
		return false
	}
	m := c.plan(group)
	return m.published.Leaves(topic, partition) && m.next.Leaves(topic, partition)
}

// Refusal is group's: why the first member by Kafka's protocols is not let into a group. Once there are some, it is the consumers by ZooKeeper that do not
// fit.
func (c *mixedGroups) Refusal(group string) string {
	if row, ok := c.View.Group(group); ok && len(row.Members) > 0 || !c.hasConsumers(group) {
		return ""
	}
	return c.plan(group).why
}

// Assigns is group's.
func (c *mixedGroups) Assigns(group string) bool {
	if !c.hasConsumers(group) {
		return false
	}
	row, ok := c.View.Group(group)
	return ok && row.Consumer && len(row.Members) > 0 || c.plan(group).why == ""
}

// Share is zookeeper's.
func (c *mixedGroups) Share(group string) bool { return c.asked[group] != "" }

// Placeholders is zookeeper's.
func (c *mixedGroups) Placeholders(group string) []*statepb.Placeholder {
	if !c.View.HasConsumers(group) {
		return nil
	}
	var out []*statepb.Placeholder
	if len(c.readers(group)) == 0 {
		return nil
	}
	for _, p := range c.plan(group).placeholders {
		out = append(out, &statepb.Placeholder{Id: p.ID, Topics: slices.Sorted(maps.Keys(p.Streams))})
	}
	return out
}

// Assignors is zookeeper's.
func (c *mixedGroups) Assignors(group string) int32 { return int32(c.plan(group).assignors) }

// GaveUp is zookeeper's: the next list is published when members have given up what it does not leave. A busy one has its rebalance timeout for
// that, as at Kafka, and is taken out then: old consumers that were told sooner would claim in vain, and give up.
func (c *mixedGroups) GaveUp(group string, until time.Duration) bool {
	row, ok := c.View.Group(group)
	if !ok || len(row.Members) == 0 {
		return true
	}
	if row.Consumer {
		return !c.keeps(row, &c.plan(group).next)
	}
	return c.Now >= until // nobody has taken over from its leader
}

// keeps reports whether a member has a partition that a layout gives to consumers by ZooKeeper.
func (c *mixedGroups) keeps(row *state.Group, l *predict.Layout) bool {
	for _, m := range row.Members {
		if m.Consumer == nil {
			return true
		}
		kept := false
		look := func(p state.TopicIDPartition, _ int32) {
			if t := c.TopicName(p.Topic); t != "" && !l.Leaves(t, p.Partition) {
				kept = true
			}
		}
		m.Consumer.Assigned.Each(look)
		m.Consumer.Revoking.Each(look)
		if kept {
			return true
		}
	}
	return false
}

// FallsToPlaceholder is zookeeper's.
func (c *mixedGroups) FallsToPlaceholder(group, topic string, partition int32) bool {
	if row, _ := c.View.Legacy(group); !row.Placeholders() {
		return false // asked for each partition: without placeholders there is nothing to compute
	}
	return c.plan(group).published.FallsToPlaceholder(topic, partition)
}

// Refuse is zookeeper's.
func (c *mixedGroups) Refuse(group, memberID string, reg state.Registration) string {
	g, row := c.All[group], (*state.Group)(nil)
	if row, _ = c.View.Group(group); (row == nil || len(row.Members) == 0) && (g == nil || !g.Joining()) {
		return ""
	}
	all := []predict.Consumer{{ID: memberID, Registration: reg}}
	c.View.Members(group, func(other string, z *state.Znode) bool {
		if reg, ok := c.zookeeper.Registration(group, other, z); ok && other != memberID {
			all = append(all, predict.Consumer{ID: other, Registration: reg})
		}
		return true
	})
	_, err := predict.MembersOf(all, nil)
	if err = cmp.Or(err, c.tooCostly(all)); err != nil {
		return "the group has Kafka-protocol members, and " + err.Error()
	}
	g = c.Get(group)
	switch {
	case len(g.Members())+len(g.Joins) == 0: // consumer members are on their way in
		return ""
	case g.IsConsumer():
		if !c.View.GateOn(group, state.GateGenerations) {
			return fmt.Sprintf("the group has Kafka-protocol members, and its gate %q is off", state.GateGenerations)
		}
		return ""
	case g.ProtocolType() != "consumer":
		return fmt.Sprintf("the group has members with protocol type %q", state.Clip(g.ProtocolType()))
	}
	if e, why := c.migration.RefuseUpgrade(g); e != nil {
		return why
	}
	return ""
}

// load looks at every group at the start of the term.
func (c *mixedGroups) load() {
	c.View.Groups(func(row *state.Group) bool {
		c.turn(row.Name)
		return true
	})
}

// changed follows the state, after the protocols have.
func (c *mixedGroups) changed(changes []state.Change) {
	touched, all := map[string]bool{}, false
	for i := range changes {
		switch ch := &changes[i]; ch.Kind {
		case state.ZnodeCreated, state.ZnodeDeleted, state.ZnodeData:
			if strings.HasPrefix(ch.Path, "/consumers/") {
				if p := state.ParsePath(ch.Path); p.Kind == state.PathMember || p.Kind == state.PathOwner {
					touched[p.Group] = true
				}
			}
		case state.GroupChanged, state.GenerationShown:
			touched[ch.Group] = true
		case state.TopicCreated, state.TopicDeleted, state.TopicGrown, state.ConfigCreated, state.ConfigData, state.ConfigDeleted:
			all = true
		}
	}
	if all {
		for group := range c.groups {
			touched[group] = true
		}
	}
	for _, group := range slices.Sorted(maps.Keys(touched)) {
		c.turn(group)
	}
}

// expire looks at groups whose members claim: after a while their claims tell how they compute.
func (c *mixedGroups) expire() {
	for _, group := range slices.Sorted(maps.Keys(c.groups)) {
		if c.zookeeper.Claiming(group) {
			c.turn(group)
		}
	}
}

// turn looks at a group, and tells both sides when it is to be shared otherwise.
func (c *mixedGroups) turn(group string) {
	row, ok := c.View.Group(group)
	if !ok || !c.hasConsumers(group) {
		if _, was := c.groups[group]; !was {
			return
		}
		delete(c.groups, group)
		delete(c.asked, group)
		delete(c.counted, group)
		c.zookeeper.LookAgain(group) // whether generations are shown may rest on it
		if ok && row.Consumer && len(row.Members) > 0 {
			c.Replan(group, "legacy", "the last ZooKeeper-based consumer left")
		}
		return
	}
	if shown, _ := c.View.Legacy(group); len(row.Members) == 0 && c.asked[group] == "" && !shown.Placeholders() {
		return // of consumers by ZooKeeper alone: computed when somebody asks, not with each claim
	}
	m := c.plan(group)
	if c.counted[group] != m { // what no consumer needs to claim may have changed
		c.counted[group] = m
		c.zookeeper.Recount(group)
	}
	if len(row.Members) > 0 && !row.Consumer {
		if row.ProtocolType == "consumer" && m.why == "" {
			c.takeOver(group)
		}
		return
	}
	if asked := digest(m.placeholders); asked != c.asked[group] {
		c.asked[group] = asked
		c.zookeeper.LookAgain(group)
		if c.View.HasConsumers(group) {
			c.zookeeper.Rebalance(group, "members", textOf(m, len(row.Members)))
		}
	}
	if row.Consumer && len(row.Members) > 0 {
		c.Replan(group, "legacy", "the assignment of the ZooKeeper-based consumers changed")
	}
}

func digest(placeholders []predict.Member) string {
	var b strings.Builder
	for _, p := range placeholders {
		fmt.Fprintf(&b, "%s %q\n", p.ID, slices.Sorted(maps.Keys(p.Streams)))
	}
	return b.String()
}

func textOf(m *plan, members int) string {
	placeholders := m.placeholders
	switch {
	case m.idle != "":
		return "the ZooKeeper-based consumers keep all partitions of their topics: " + m.idle
	case len(placeholders) == 0:
		return "ZooKeeper-based and Kafka-protocol members no longer share a topic"
	case members == 1 && len(placeholders) == 1:
		return "the Kafka-protocol member counts as one consumer thread"
	}
	return fmt.Sprintf("Kafka-protocol members: %d, counted as %d consumer threads", members, len(placeholders))
}

// takeOver makes a group whose leader assigns one that the coordinator assigns, for a consumer by ZooKeeper has come.
func (c *mixedGroups) takeOver(group string) {
	g := c.Get(group)
	if c.Busy(g) {
		return // it is looked at again when the put stands
	}
	if e, why := c.migration.RefuseUpgrade(g); e != nil { // it was let in before the others came
		c.ExplainRefusal(group, "a ZooKeeper-based consumer", why)
		return
	}
	c.migration.Upgrade(g, "a ZooKeeper-based consumer joined")
	g.NewEpoch("legacy", "a ZooKeeper-based consumer joined: the coordinator assigns the group's partitions")
	c.step(g)
	c.scheduleDeadlines(g)
}
