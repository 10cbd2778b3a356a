package coordinator

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/internal/subscription"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// plan is the division of a mixed group's partitions. Computing it takes time in proportion to the
// group's size, so heartbeats, claims and assignments reuse it.
type plan struct {
	// Its inputs.
	key     planKey
	claims  claimCounts
	readers *subscription.Readers

	computedAt time.Duration
	validated  planMoment

	// why is the reason that the group cannot have Kafka-protocol members, or "".
	why          string
	idle         string            // why members get none of the consumers' partitions, or ""
	assignors    predict.Assignors // that the consumers may use
	placeholders []predict.Member
	digest       string           // of placeholders; "" if there are none
	published    predict.Layout   // as published
	next         predict.Layout   // as it would be published now
	covering     []predict.Member // see coverOmitted; only during an interim generation

	followsOwners bool  // it rests on a guess that any owner znode may change
	unrelatedIn   int32 // generation of a classic group in which the sides had no common topic, or 0
}

// planKey summarizes the consumers' side of a plan's inputs.
type planKey struct {
	legacy     *state.Legacy
	topics     state.TopicsVersion
	acls       id.Index
	registered int     // live registrations
	written    id.ZXID // the latest change of one
	off        bool    // the gate for generations
	views      bool    // see leftByViews
}

// claimCounts summarizes the claims from which a plan infers the consumers' assignor and topics.
type claimCounts struct {
	granted, parked int
	directories     int32  // children of the owners znode
	version         uint64 // of the group's row, if plan.followsOwners
}

// claimsInterval limits how often claims alone cause a new plan. A rebalance has one per partition.
const claimsInterval = 250 * time.Millisecond

// planMoment identifies a state in which no input of a plan can change. It does not hold the View,
// which would keep an old version of all metadata in memory.
type planMoment struct {
	index id.Index
	now   time.Duration
	draft uint64
	views bool
}

// plan returns the group's plan, recomputing it if its inputs changed.
func (c *mixedGroups) plan(group string) *plan {
	m, moment := c.groups[group], planMoment{c.View.Index(), c.Now, c.All[group].DraftRevision(), c.zookeeper.Coordinates(group)}
	if m != nil && m.validated == moment {
		return m
	}
	if readers := c.readers(group); !c.fitsConsumers(m, group) || m.readers.Digest != readers.Digest {
		m = &plan{key: c.keyOf(group), readers: readers, computedAt: c.Now}
		m.compute(c, group)
		m.claims = c.countClaims(m, group)
		if _, exists := c.View.Group(group); exists { // its deletion drops the plan at the latest
			c.groups[group] = m
		}
	}
	m.validated = moment
	return m
}

// publishesSame reports whether both plans give the same partitions of one shared generation to the
// placeholders.
func (m *plan) publishesSame(other *plan) bool {
	return other != nil &&
		!m.key.views &&
		m.key.legacy == other.key.legacy &&
		m.assignors == other.assignors &&
		reflect.DeepEqual(m.published, other.published)
}

// obstacle returns plan.why. That does not depend on the members, so members that join together do
// not each cause a plan.
func (c *mixedGroups) obstacle(group string) string {
	if m := c.groups[group]; c.fitsConsumers(m, group) {
		return m.why
	}
	return c.plan(group).why
}

// fitsConsumers reports whether a plan may still be used as far as the consumers are concerned.
func (c *mixedGroups) fitsConsumers(m *plan, group string) bool {
	switch {
	case m == nil || m.key != c.keyOf(group):
		return false
	case m.claims == c.countClaims(m, group):
		return true
	case c.Now >= m.computedAt+claimsInterval:
		return false
	}
	c.turnAt(group, m.computedAt+claimsInterval)
	return true
}

var noReaders = &subscription.Readers{Digest: subscription.Digest(nil)}

// readers counts the members that read each topic.
func (c *mixedGroups) readers(group string) *subscription.Readers {
	if row, ok := c.View.Group(group); c.All[group] == nil && (!ok || len(row.Members) == 0) {
		return noReaders
	}
	return c.Readers(c.Get(group))
}

func (c *mixedGroups) keyOf(group string) planKey {
	k := planKey{
		topics: c.View.TopicsVersion(),
		acls:   c.View.ACLs(),
		off:    !c.View.GateOn(group, state.GateGenerations),
		views:  c.zookeeper.Coordinates(group),
	}
	k.legacy, _ = c.View.Legacy(group)
	c.View.Members(group, func(_ string, z *state.Znode) bool {
		k.registered, k.written = k.registered+1, max(k.written, z.Stat.Mzxid)
		return true
	})
	return k
}

func (c *mixedGroups) countClaims(m *plan, group string) (n claimCounts) {
	if m.key.views {
		return n
	}
	n.granted, n.parked = c.zookeeper.CountClaims(group)
	if z, ok := c.View.Znode(state.GroupDir(group) + "/owners"); ok && c.Config.Sees != nil { // see seenBy
		n.directories = z.Stat.Children
	}
	if row, ok := c.View.Group(group); ok && m.followsOwners {
		n.version = row.Version
	}
	return n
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
			raw = append(raw, predict.Consumer{ID: memberID, Registration: reg})
			if reg.Pattern != "static" {
				nodes = append(nodes, z)
			}
		}
		return true
	})
	var names []string
	counts, seen := map[string][]int32{}, c.seenBy(nodes, group, m.readers.ByTopic)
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
		m.why = fmt.Sprintf("the group's gate %q is off, and mixed groups require it: remove it from legacy.gates.off",
			state.GateGenerations)
	}
	m.followsOwners = m.why != "" || len(raw) < m.key.registered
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
			all = append(all, predict.Consumer{ID: s.ID, Registration: reg})
			if reg.Pattern != "static" {
				nodes = append(nodes, &s.Node)
			}
		}
	}
	if row.AllTopics {
		seen := c.seenBy(nodes, group, m.readers.ByTopic)
		names = slices.DeleteFunc(slices.Clone(row.All), func(topic string) bool { return !seen(topic) })
	}
	counts := map[string][]int32{}
	for _, t := range row.Topics {
		counts[t.Name] = row.PartitionsOf(t)
	}
	members, err := predict.MembersShown(group, all, names)
	if err = cmp.Or(err, c.tooCostly(all)); err != nil {
		m.published = c.unpredictableLayout(group, all, m.readers.ByTopic)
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
		m.next = c.unpredictableLayout(group, raw, m.readers.ByTopic)
		return err
	}
	if slices.ContainsFunc(members, func(p predict.Member) bool { return p.KafkaNode }) {
		m.assignors = predict.Range.Only()
	}
	if m.placeholders, err = m.assignors.Placeholders(group, members, counts, m.readers.ByTopic); err != nil {
		m.idle = err.Error()
	}
	m.digest = digest(m.placeholders)
	m.next = predict.LayoutOf(m.assignors, group, append(slices.Clone(members), m.placeholders...), counts)
	if row := m.key.legacy; row != nil && len(row.Omitted) > 0 {
		m.covering = m.coverOmitted(c, group, members, counts)
	}
	return nil
}

// maxPadding limits the layouts that coverOmitted computes.
const maxPadding = 64

// coverOmitted returns placeholders that get every partition that the interim generation omits, or nil.
// With equal subscriptions, one more for each stream that has left restores the former positions.
func (m *plan) coverOmitted(c *mixedGroups, group string, consumers []predict.Member, counts map[string][]int32) []predict.Member {
	for padded := m.placeholders; padded != nil && len(padded) <= len(m.placeholders)+maxPadding; padded = predict.Pad(group, padded) {
		layout, covers := predict.LayoutOf(m.assignors, group, slices.Concat(consumers, padded), counts), true
		m.key.legacy.Omitted.Each(func(p state.TopicIDPartition, _ int32) {
			covers = covers && layout.Leaves(c.TopicName(p.Topic), p.Partition)
		})
		if covers {
			return padded
		}
	}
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

// digest hashes the number of placeholders per topic, which determines them.
func digest(placeholders []predict.Member) string {
	if len(placeholders) == 0 {
		return ""
	}
	counts := map[string]int{}
	for topic := range placeholders[0].Streams { // each has a subset of the previous one's topics
		counts[topic] = sort.Search(len(placeholders), func(i int) bool { return placeholders[i].Streams[topic] == 0 })
	}
	return subscription.Digest(counts)
}

// unpredictableLayout returns the layout for consumers whose assignment cannot be predicted. They
// keep all partitions of their topics.
func (c *mixedGroups) unpredictableLayout(group string, consumers []predict.Consumer, readers map[string]int) predict.Layout {
	if !c.consumesAny(group, slices.Sorted(maps.Keys(readers))) {
		return predict.Layout{}
	}
	return predict.AllTheirs(consumers)
}
