package coordinator

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A mixed group has both ZooKeeper-based consumers ("consumers" in this file) and Kafka-protocol
// members ("members"). Consumers compute their own assignment from the published member list, to
// which the coordinator adds placeholders. It assigns the placeholders' partitions to the members,
// as in any consumer group.
//
// Partitions move between the two sides in three steps, each derived from the metadata:
//
//	revoke   members' targets shrink to what the next list leaves them (Partitions)
//	publish  the next list is published once members have revoked the rest (GaveUp)
//	assign   members get what the published list leaves, once no consumer owns it (Free)
//
// Exclusive ownership does not depend on these steps. Apply rejects a claim of a member's
// partition, and an assignment of a partition with an owner znode or reservation.

// plan is the cached division of a mixed group's partitions.
type plan struct {
	key     planKey
	readers map[string]int
	// index and at identify the last validation; index is 0 if there was a draft. Holding the View
	// instead would keep an old version of all metadata in memory.
	index id.Index
	at    time.Duration

	// why is the reason that the group cannot have Kafka-protocol members, or "".
	why          string
	idle         string            // why members get none of the consumers' partitions, or ""
	assignors    predict.Assignors // that the consumers may use
	placeholders []predict.Member
	published    predict.Layout // as published
	next         predict.Layout // as it would be published now
}

// planKey summarizes a plan's inputs. The plan is recomputed when it changes.
type planKey struct {
	group   *state.Group
	legacy  *state.Legacy
	topics  state.TopicsVersion
	parked  int    // long-parked claims
	granted int    // granted claims that are evidence of the assignor
	readers string // members per topic, including joining ones
	off     bool
	views   bool     // see leftByViews
	acls    id.Index // aclWatch.applied
	dirs    int32    // children of the owners znode
}

// mixedGroups connects the two sides by implementing group.Others and zookeeper.Others.
type mixedGroups struct {
	*Coordinator
	groups  map[string]*plan
	asked   map[string]string // digest of the placeholders last requested, by group
	counted map[string]*plan  // plan at the last Recount, for each group that is or was mixed

	takingOver map[string]bool // groups whose conversion may not have been applied

	arriving kmsg.Request // being dispatched, so its subscription is not in the group yet; or nil
}

func newMixedGroups(of *Coordinator) *mixedGroups {
	return &mixedGroups{Coordinator: of, takingOver: map[string]bool{}, groups: map[string]*plan{}, asked: map[string]string{}, counted: map[string]*plan{}}
}

// hasConsumers reports whether a group has live or still published consumers, or reservations.
func (c *mixedGroups) hasConsumers(group string) bool {
	if c.View.HasConsumers(group) {
		return true
	}
	row, ok := c.View.Legacy(group)
	return ok && (len(row.Reserved) > 0 || !row.Withdrawn && slices.ContainsFunc(row.Members, func(m *state.Shown) bool { return !m.Placeholder }))
}

// consumersGone reports whether no consumer is registered or holds a partition. Unlike
// hasConsumers, it does not wait for the empty generation.
func (c *mixedGroups) consumersGone(group string) bool {
	if c.View.HasConsumers(group) {
		return false
	}
	row, _ := c.View.Legacy(group)
	return !c.hasConsumers(group) || len(row.Reserved) == 0 && len(c.View.Claimed(group)) == 0
}

// plan returns the group's plan, recomputing it if its inputs changed.
func (c *mixedGroups) plan(group string) *plan {
	m, g := c.groups[group], c.All[group]
	settled := g == nil || g.Draft == nil
	if m != nil && settled && m.index == c.View.Index() && m.at == c.Now && m.key.views == c.zookeeper.Coordinates(group) {
		return m
	}
	modern := c.readers(group)
	if key := c.keyOf(group, modern); m == nil || m.key != key {
		m = &plan{key: key, readers: modern}
		m.compute(c, group)
		if _, exists := c.View.Group(group); exists { // its deletion drops the plan at the latest
			c.groups[group] = m
		}
	}
	if m.index, m.at = 0, c.Now; settled {
		m.index = c.View.Index()
	}
	return m
}

// readers counts the Kafka-protocol members that subscribe to each topic.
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
	if k.views = c.zookeeper.Coordinates(group); k.views {
		return k
	}
	k.group, _ = c.View.Group(group)
	k.legacy, _ = c.View.Legacy(group)
	k.topics = c.View.TopicsVersion()
	if z, ok := c.View.Znode(state.GroupDir(group) + "/owners"); ok && c.Config.Sees != nil {
		k.dirs = z.Stat.Children
	}
	k.acls = c.acls.applied
	k.granted, k.parked = c.zookeeper.CountClaims(group)
	return k
}

func (m *plan) compute(c *mixedGroups, group string) {
	if m.key.views {
		return
	}
	row := m.key.legacy
	shown := row != nil && row.Number > 0 && !row.Withdrawn && !row.Coordinated && len(row.Members) > 0
	var raw []predict.Consumer
	var nodes []*state.Znode
	c.View.Members(group, func(memberID string, z *state.Znode) bool {
		if reg, ok := c.zookeeper.Registration(group, memberID, z); ok { // invalid ones are never published
			raw, nodes = append(raw, predict.Consumer{ID: memberID, Registration: reg}), append(nodes, z)
		}
		return true
	})
	var names []string
	counts, seen := map[string][]int32{}, c.seenBy(nodes, group, m.readers)
	c.topicsInReach(raw, row, func(t *state.Topic) bool {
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
		m.assignors = predict.AnyAssignor // all consumers are new, so earlier claims prove nothing
	}
	err = errors.Join(err, m.computeNext(c, group, raw, names, counts))
	switch {
	case err != nil:
		m.why, _, _ = strings.Cut(err.Error(), "\n")
	case m.key.off && len(raw) > 0:
		m.why = fmt.Sprintf("the group's gate %q is off, and mixed groups require it: remove it from legacy.gates.off", state.GateGenerations)
	}
}

// topicsInReach calls fn for the topics that the consumers name, or for all if a live or published
// consumer has a pattern.
func (c *mixedGroups) topicsInReach(consumers []predict.Consumer, row *state.Legacy, fn func(*state.Topic) bool) {
	named, all := map[string]bool{}, row != nil && row.AllTopics
	for _, consumer := range consumers {
		all = all || consumer.Registration.Pattern != "static"
		for _, t := range consumer.Registration.Topics {
			named[t.Topic] = true
		}
	}
	if all {
		c.View.Topics(fn)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(named)) {
		if t, ok := c.View.Topic(name); ok && !fn(t) {
			return
		}
	}
}

// seenBy returns a predicate for the topics that the registrations' writers are authorized to see,
// and that their filters can thus match. Placeholders must have no other topics, because a consumer
// fails on a topic that it cannot see. If no writer is known, the topics that the group already
// consumes are assumed.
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

// computeNow computes the published member list's layout, and infers the consumers' assignor.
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
		m.published = c.unpredictableLayout(group, all, m.readers)
		return err
	}
	granted, waiting := c.zookeeper.Claims(group, row)
	var fits bool
	m.assignors, fits = m.assignors.Learn(members, counts, append(granted, waiting...))
	if !fits && !row.Complete { // granted claims may stem from the previous generation
		m.assignors, fits = predict.AssignorsOf(row).Learn(members, counts, waiting)
	}
	if !fits {
		err = fmt.Errorf("the assignment of its ZooKeeper-based consumers matches neither range nor roundrobin")
	}
	m.published = predict.LayoutOf(m.assignors, group, members, counts)
	return err
}

// computeNext computes the placeholders and layout of the next member list.
func (m *plan) computeNext(c *mixedGroups, group string, raw []predict.Consumer, names []string, counts map[string][]int32) error {
	members, err := predict.MembersOf(raw, names)
	if err = cmp.Or(err, c.tooCostly(raw)); err != nil {
		m.next = c.unpredictableLayout(group, raw, m.readers)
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

// tooCostly is predict.TooCostly, but is skipped under ACLs, where an error could leak hidden topic
// names.
func (c *mixedGroups) tooCostly(members []predict.Consumer) error {
	if c.Config.Sees != nil {
		return nil
	}
	return predict.TooCostly(members)
}

// Partitions implements group.Others.
func (c *mixedGroups) Partitions(group string, t *state.Topic) []int32 {
	all := state.AllPartitions(t.Partitions)
	if !c.hasConsumers(group) {
		return all
	}
	m := c.plan(group)
	if m.key.views {
		return c.leftByViews(group, t)
	}
	return slices.DeleteFunc(all, func(n int32) bool { return !m.next.Leaves(t.Name, n) })
}

// Free implements group.Others.
func (c *mixedGroups) Free(group string, t id.TopicID, partition int32) bool {
	topic := c.TopicName(t)
	if !c.hasConsumers(group) && !c.View.HasOwners(group) {
		return true
	}
	if has := c.View.Holding(group, topic, partition); has.Owner != nil || has.Reserved != nil {
		return false
	}
	if row, _ := c.View.Legacy(group); row.Holder(state.TopicIDPartition{Topic: t, Partition: partition}) != nil {
		return false
	}
	m := c.plan(group)
	return m.published.Leaves(topic, partition) && m.next.Leaves(topic, partition)
}

// Refusal implements group.Others. It applies only to the first member that shares a topic with the
// consumers: after that, incompatible consumers are rejected instead.
func (c *mixedGroups) Refusal(group string) string {
	if !c.hasConsumers(group) || c.unrelated(group) {
		return ""
	}
	if row, ok := c.View.Group(group); ok && len(row.Members) > 0 && c.consumesAny(group, c.currentTopics(group)) {
		return ""
	}
	return c.plan(group).why
}

// Assigns implements group.Others.
func (c *mixedGroups) Assigns(group string) bool {
	if c.consumersGone(group) || c.unrelated(group) {
		return false
	}
	row, ok := c.View.Group(group)
	return ok && row.Consumer && len(row.Members) > 0 || c.plan(group).why == ""
}

// Share implements zookeeper.Others.
func (c *mixedGroups) Share(group string) bool { return c.asked[group] != "" }

// Placeholders implements zookeeper.Others.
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

// Assignors implements zookeeper.Others.
func (c *mixedGroups) Assignors(group string) int32 { return int32(c.plan(group).assignors) }

// GaveUp implements zookeeper.Others. As in Kafka, a slow member has its whole rebalance timeout to
// revoke before it is removed. Publishing sooner would make consumers exhaust their claim attempts.
func (c *mixedGroups) GaveUp(group string, until time.Duration) bool {
	row, ok := c.View.Group(group)
	if !ok || len(row.Members) == 0 {
		return true
	}
	if row.Consumer {
		return !c.keeps(row, &c.plan(group).next)
	}
	return c.Now >= until || c.consumersGone(group) || c.unrelated(group) // still a classic group, assigned by its leader
}

// keeps reports whether a member still holds a partition that l gives to the consumers.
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

// FallsToPlaceholder implements zookeeper.Others.
func (c *mixedGroups) FallsToPlaceholder(group, topic string, partition int32) bool {
	if row, _ := c.View.Legacy(group); !row.Placeholders() {
		return false // fast path: this is called for every partition
	}
	return c.plan(group).published.FallsToPlaceholder(topic, partition)
}

// Refuse implements zookeeper.Others.
func (c *mixedGroups) Refuse(group, memberID string, reg state.Registration) string {
	g, row := c.All[group], (*state.Group)(nil)
	if row, _ = c.View.Group(group); (row == nil || len(row.Members) == 0) && (g == nil || !g.Joining()) {
		return ""
	}
	all := []predict.Consumer{{ID: memberID, Registration: reg}}
	if c.unrelated(group, all...) {
		return ""
	}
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
	case len(g.Members())+len(g.Joins) == 0: // consumer protocol members are joining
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

// load evaluates every group at the start of a term.
func (c *mixedGroups) load() {
	c.zookeeper.Readers = c.readers
	c.View.Groups(func(row *state.Group) bool {
		c.turn(row.Name)
		return true
	})
}

// changed handles applied changes. It must run after the protocols have seen them.
func (c *mixedGroups) changed(changes []state.Change) {
	touched, all := map[string]bool{}, false
	touchMixed := func(groups ...string) {
		for _, group := range groups {
			if _, mixed := c.counted[group]; mixed {
				touched[group] = true
			}
		}
	}
	for i := range changes {
		switch ch := &changes[i]; ch.Kind {
		case state.ZnodeCreated, state.ZnodeDeleted, state.ZnodeData:
			if strings.HasPrefix(ch.Path, "/consumers/") {
				p := state.ParsePath(ch.Path)
				groupDeleted := ch.Kind == state.ZnodeDeleted && p.Kind == state.PathGroupDir && ch.Path == state.GroupDir(p.Group)
				if groupDeleted || p.Kind == state.PathMember || p.Kind == state.PathOwner {
					touched[p.Group] = true
				}
			}
		case state.GroupChanged, state.GenerationShown:
			touched[ch.Group] = true
		case state.TopicCreated, state.TopicDeleted, state.TopicGrown:
			if len(c.counted) > 0 {
				touchMixed(c.zookeeper.ConcernedBy(ch.Topic)...)
				touchMixed(c.possibleReaders(ch.Topic)...)
			}
		case state.ConfigCreated, state.ConfigData, state.ConfigDeleted:
			all = all || ch.Type == "brokers" && ch.Name == state.AllBrokers
			if ch.Type == state.GroupConfigs {
				touchMixed(ch.Name)
			}
		}
	}
	if all {
		for group := range c.counted {
			touched[group] = true
		}
	}
	for _, group := range slices.Sorted(maps.Keys(touched)) {
		c.turn(group)
	}
}

// expire re-evaluates groups with claims in progress, which become evidence of the assignor as they
// age. It also retries takeOver.
func (c *mixedGroups) expire() {
	for _, group := range slices.Sorted(maps.Keys(c.takingOver)) {
		delete(c.takingOver, group)
		c.turn(group)
	}
	for _, group := range slices.Sorted(maps.Keys(c.counted)) {
		if c.zookeeper.Claiming(group) {
			c.turn(group)
		}
	}
}

// turn re-evaluates a group, and notifies both sides if its plan changed.
func (c *mixedGroups) turn(group string) {
	row, ok := c.View.Group(group)
	if !ok || !c.hasConsumers(group) {
		if _, was := c.groups[group]; !was {
			return
		}
		delete(c.groups, group)
		delete(c.asked, group)
		delete(c.counted, group)
		c.zookeeper.LookAgain(group) // the use of generations may depend on being mixed
		if ok && row.Consumer && len(row.Members) > 0 {
			c.Replan(group, "legacy", "the last ZooKeeper-based consumer left")
		}
		return
	}
	if shown, _ := c.View.Legacy(group); len(row.Members) == 0 && c.asked[group] == "" && !shown.Placeholders() {
		return // not mixed: compute the plan on demand instead of for every claim
	}
	m := c.plan(group)
	if c.counted[group] != m { // the placeholders' partitions may have changed
		c.counted[group] = m
		c.zookeeper.Recount(group)
	}
	if len(row.Members) > 0 && !row.Consumer {
		if row.ProtocolType == "consumer" && c.Assigns(group) {
			c.takeOver(group)
		}
		return
	}
	if asked := digest(m.placeholders); asked != c.asked[group] {
		c.asked[group] = asked
		c.zookeeper.LookAgain(group)
		if c.View.HasConsumers(group) && !m.key.views {
			c.zookeeper.Rebalance(group, "members", textOf(m, len(row.Members)))
		}
	}
	if row.Consumer && len(row.Members) > 0 && !c.handBack(group) {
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

// handBack returns the assignment to a classic group's leader as soon as the last consumer has left,
// so that the members rebalance only once. It reports whether it did.
func (c *mixedGroups) handBack(group string) bool {
	g := c.Get(group)
	if !c.consumersGone(group) || c.Busy(g) || !c.migration.Downgrades(g) {
		return false
	}
	g.Edit()
	c.migration.Downgrade(g, "legacy", "the last ZooKeeper-based consumer left")
	c.step(g)
	c.scheduleDeadlines(g)
	return true
}

// takeOver converts a classic group to server-side assignment because a consumer has registered.
func (c *mixedGroups) takeOver(group string) {
	g := c.Get(group)
	retry := func() { // a generation that is published meanwhile makes the put stale
		c.takingOver[group] = true
		c.At(c.Now + core.RetryAfter)
	}
	if c.Busy(g) {
		retry()
		return
	}
	if e, why := c.migration.RefuseUpgrade(g); e != nil { // the consumer was admitted before these members joined
		c.ExplainRefusal(group, "a ZooKeeper-based consumer", why)
		return
	}
	retry()
	c.migration.Upgrade(g, "a ZooKeeper-based consumer joined")
	g.NewEpoch("legacy", "a ZooKeeper-based consumer joined: the coordinator assigns the group's partitions")
	c.step(g)
	c.scheduleDeadlines(g)
}
