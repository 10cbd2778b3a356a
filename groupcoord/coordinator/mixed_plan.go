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
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// ZooKeeper-based consumers ("consumers", see mixed.go) assign partitions by themselves, from the published
// member list (a generation, state.ZooKeeperGroup). A plan predicts that assignment, chooses the placeholders that the
// list needs, and so derives the layout: the partitions that are left to the Kafka-protocol members
// ("members"). A claim is a consumer's attempt to own a partition, and reveals which assignor it runs.
//
// Placeholders are fake consumers in the list, whose partitions go to the members. A registration with the Pattern
// "static" names its topics, and any other has a filter. Config.Sees applies ACLs, and is nil if none are enforced.

// plan is the division of a mixed group's partitions. Computing it takes time in proportion to the
// group's size, so heartbeats, claims and assignments reuse it.
type plan struct {
	// The inputs, whose change makes the plan outdated.
	key     planKey
	claims  claimCounts
	readers *subscription.Readers // the number of members that read each topic

	computedAt time.Duration
	validated  planMoment // when its inputs were last found unchanged

	// obstacle is the reason that the group cannot have Kafka-protocol members, or "".
	obstacle       string
	whyMembersIdle string            // why members get none of the consumers' partitions, or ""
	assignors      predict.Assignors // that the consumers may use
	placeholders   []predict.Member
	digest         string           // of placeholders; "" if there are none
	published      predict.Layout   // as published
	next           predict.Layout   // as it would be published now
	covering       []predict.Member // see coverOmitted; only during an interim generation

	followsOwners bool  // the plan rests on a guess, which a change of any owner znode can overturn
	unrelatedIn   int32 // generation of a classic group in which the sides had no common topic, or 0
}

// planKey summarizes the consumers' side of a plan's inputs.
type planKey struct {
	zooKeeperGroup *state.ZooKeeperGroup
	topics         state.TopicsVersion
	acls           id.Index
	registered     int     // live registrations
	written        id.ZXID // the latest change of one
	generationsOff bool    // the group's gate state.GateBarrier is off
	memberViews    bool    // the coordinator assigns the consumers too, so nothing is predicted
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
	index       id.Index
	now         time.Duration
	draft       uint64
	memberViews bool
}

// plan returns the group's plan, recomputing it if its inputs changed.
func (c *mixedGroups) plan(group string) *plan {
	p := c.plans[group]
	moment := planMoment{
		index:       c.View.Index(),
		now:         c.Now,
		draft:       c.All[group].DraftRevision(),
		memberViews: c.zookeeper.Coordinates(group),
	}
	if p != nil && p.validated == moment {
		return p
	}
	if readers := c.readers(group); !c.fitsConsumers(p, group) || p.readers.Digest != readers.Digest {
		p = &plan{key: c.keyOf(group), readers: readers, computedAt: c.Now}
		p.compute(c, group)
		p.claims = c.countClaims(p, group)
		if _, exists := c.View.Group(group); exists { // its deletion drops the plan at the latest
			c.plans[group] = p
		}
	}
	p.validated = moment
	return p
}

// publishesSame reports whether both plans give the same partitions of one shared generation to the
// placeholders.
func (p *plan) publishesSame(other *plan) bool {
	return other != nil &&
		!p.key.memberViews &&
		p.key.zooKeeperGroup == other.key.zooKeeperGroup &&
		p.assignors == other.assignors &&
		reflect.DeepEqual(p.published, other.published)
}

// obstacle returns plan.obstacle. That does not depend on the members, so members that join together do
// not each cause a plan.
func (c *mixedGroups) obstacle(group string) string {
	if p := c.plans[group]; c.fitsConsumers(p, group) {
		return p.obstacle
	}
	return c.plan(group).obstacle
}

// fitsConsumers reports whether a plan may still be used as far as the consumers are concerned. If only the
// claims have changed, a recent plan stays in use, and an evaluation is scheduled for when claimsInterval has
// passed.
func (c *mixedGroups) fitsConsumers(p *plan, group string) bool {
	switch {
	case p == nil || p.key != c.keyOf(group):
		return false
	case p.claims == c.countClaims(p, group):
		return true
	case c.Now >= p.computedAt+claimsInterval:
		return false
	}
	c.evaluateAt(group, p.computedAt+claimsInterval)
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
		topics:         c.View.TopicsVersion(),
		acls:           c.View.ACLs(),
		generationsOff: !c.View.GateOn(group, state.GateBarrier),
		memberViews:    c.zookeeper.Coordinates(group),
	}
	k.zooKeeperGroup, _ = c.View.ZooKeeperGroup(group)
	c.View.Members(group, func(_ string, z *state.Znode) bool {
		k.registered++
		k.written = max(k.written, z.Stat.Mzxid)
		return true
	})
	return k
}

// countClaims returns the current value for p.claims. Claims are no input with member views.
func (c *mixedGroups) countClaims(p *plan, group string) (n claimCounts) {
	if p.key.memberViews {
		return n
	}
	n.granted, n.parked = c.zookeeper.CountClaims(group)
	if z, ok := c.View.Znode(state.GroupDir(group) + "/owners"); ok && c.Config.Sees != nil { // see seenBy
		n.directories = z.Stat.Children
	}
	if row, ok := c.View.Group(group); ok && p.followsOwners {
		n.version = row.Version
	}
	return n
}

// compute fills in a plan whose inputs are set.
func (p *plan) compute(c *mixedGroups, group string) {
	if p.key.memberViews {
		return
	}
	row := p.key.zooKeeperGroup
	// The consumers read a shared member list that is not empty. Coordinated means member views.
	isPublished := row != nil && row.Number > 0 && !row.Withdrawn && !row.Coordinated && len(row.Members) > 0
	var registered []predict.Consumer
	var withFilter []*state.Znode
	c.View.Members(group, func(memberID string, z *state.Znode) bool {
		if reg, ok := c.zookeeper.Registration(group, memberID, z); ok { // invalid ones are never published
			registered = append(registered, predict.Consumer{ID: memberID, Registration: reg})
			if reg.Pattern != "static" {
				withFilter = append(withFilter, z)
			}
		}
		return true
	})
	var names []string
	counts := map[string][]int32{}
	seen := c.seenBy(withFilter, group, p.readers.ByTopic)
	c.topicsInReach(registered, row, func(t *state.Topic) bool {
		if !state.InternalTopic(t.Name) {
			if seen(t.Name) {
				names = append(names, t.Name)
			}
			counts[t.Name] = state.AllPartitions(t.Partitions)
		}
		return true
	})
	var err error
	p.assignors = predict.AssignorsOf(row)
	if isPublished {
		err = p.computePublished(c, group, names)
	}
	if !isPublished || !slices.ContainsFunc(registered, func(r predict.Consumer) bool { return row.Shows(r.ID) != nil }) {
		p.assignors = predict.AnyAssignor // all consumers are new, so earlier claims prove nothing
	}
	err = errors.Join(err, p.computeNext(c, group, registered, names, counts))
	switch {
	case err != nil:
		p.obstacle, _, _ = strings.Cut(err.Error(), "\n")
	case p.key.generationsOff && len(registered) > 0:
		p.obstacle = fmt.Sprintf("the group's gate %q is off, and mixed groups require it: remove it from legacy.gates.off",
			state.GateBarrier)
	}
	p.followsOwners = p.obstacle != "" || len(registered) < p.key.registered
}

// topicsInReach calls fn for the topics that the consumers name, or for all if a live or published
// consumer has a pattern.
func (c *mixedGroups) topicsInReach(consumers []predict.Consumer, row *state.ZooKeeperGroup, fn func(*state.Topic) bool) {
	named := map[string]bool{}
	all := row != nil && row.AllTopics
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

// computePublished computes the published member list's layout, and infers the consumers' assignor.
func (p *plan) computePublished(c *mixedGroups, group string, names []string) error {
	row := p.key.zooKeeperGroup
	var all []predict.Consumer
	var withFilter []*state.Znode
	for _, s := range row.Members {
		if reg, ok := c.zookeeper.PublishedRegistration(group, s); ok {
			all = append(all, predict.Consumer{ID: s.ID, Registration: reg})
			if reg.Pattern != "static" {
				withFilter = append(withFilter, &s.Node)
			}
		}
	}
	if row.AllTopics {
		seen := c.seenBy(withFilter, group, p.readers.ByTopic)
		names = slices.DeleteFunc(slices.Clone(row.All), func(topic string) bool { return !seen(topic) })
	}
	counts := map[string][]int32{}
	for _, t := range row.Topics {
		counts[t.Name] = row.PartitionsOf(t)
	}
	members, err := predict.MembersShown(group, all, names)
	if err = cmp.Or(err, c.tooCostly(all)); err != nil {
		p.published = c.unpredictableLayout(group, all, p.readers.ByTopic)
		return err
	}
	granted, waiting := c.zookeeper.Claims(group, row)
	var fits bool
	p.assignors, fits = p.assignors.Learn(members, counts, append(granted, waiting...))
	if !fits && !row.Complete { // granted claims may stem from the previous generation
		p.assignors, fits = predict.AssignorsOf(row).Learn(members, counts, waiting)
	}
	if !fits {
		err = fmt.Errorf("the assignment of its ZooKeeper-based consumers matches neither range nor roundrobin")
	}
	p.published = predict.LayoutOf(p.assignors, group, members, counts)
	return err
}

// computeNext computes the placeholders and layout of the next member list.
func (p *plan) computeNext(
	c *mixedGroups,
	group string,
	registered []predict.Consumer,
	names []string,
	counts map[string][]int32,
) error {
	members, err := predict.MembersOf(registered, names)
	if err = cmp.Or(err, c.tooCostly(registered)); err != nil {
		p.next = c.unpredictableLayout(group, registered, p.readers.ByTopic)
		return err
	}
	if slices.ContainsFunc(members, func(m predict.Member) bool { return m.KafkaNode }) {
		p.assignors = predict.Range.Only()
	}
	if p.placeholders, err = p.assignors.Placeholders(group, members, counts, p.readers.ByTopic); err != nil {
		p.whyMembersIdle = err.Error()
	}
	p.digest = digest(p.placeholders)
	p.next = predict.LayoutOf(p.assignors, group, append(slices.Clone(members), p.placeholders...), counts)
	if row := p.key.zooKeeperGroup; row != nil && len(row.Omitted) > 0 {
		p.covering = p.coverOmitted(c, group, members, counts)
	}
	return nil
}

// maxPadding limits the layouts that coverOmitted computes.
const maxPadding = 64

// coverOmitted returns placeholders that get every partition that the interim generation omits, or nil.
// Such a generation leaves out the partitions that a slow member still holds (zookeeper/interim.go).
// With equal subscriptions, one more placeholder for each stream that has left restores the former positions.
func (p *plan) coverOmitted(c *mixedGroups, group string, consumers []predict.Member, counts map[string][]int32) []predict.Member {
	for padded := p.placeholders; padded != nil && len(padded) <= len(p.placeholders)+maxPadding; padded = predict.Pad(group, padded) {
		layout := predict.LayoutOf(p.assignors, group, slices.Concat(consumers, padded), counts)
		covers := true
		p.key.zooKeeperGroup.Omitted.Each(func(omitted state.TopicIDPartition, _ int32) {
			covers = covers && layout.Leaves(c.TopicName(omitted.Topic), omitted.Partition)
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
