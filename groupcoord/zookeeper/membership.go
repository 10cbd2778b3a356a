package zookeeper

import (
	"crypto/sha256"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// membership reads a group's registrations: the znodes below /consumers/<group>/ids, each with the topic names or the
// topic filter of one consumer. From them it computes want, the member list and topics that the consumers should see.
// They see that once it is published as the next generation, a numbered snapshot of both (publish.go).
//
// A filter matches only topics that the ACLs let its consumer describe. cfg.Sees tests that, and is nil
// if none are enforced.
//
// Invariant: unless stale is set, want, regs and families match the metadata.
type membership struct {
	scope // the group's name, the metadata (View), and the members that use Kafka's protocol (kafkaMembers)

	stale    bool // want must be recomputed
	want     wanted
	regs     map[string]parsed // registrations by member ID when want was computed
	fresh    map[string]parsed // registrations parsed since then
	families map[string]int    // count of valid registrations per client library family

	// The remaining fields record which registrations counted when want was computed. isOutdated detects a change.

	// sidesSeparate is the setting legacy.sides=separate, under which the group's znodes behave as in plain
	// ZooKeeper. The coordinator then ignores all registrations.
	sidesSeparate bool
	// A registration that is a persistent znode has no session, so no running consumer need be behind it.
	hasPersistent   bool // the group has such a registration
	showsPersistent bool // want may include such registrations
}

// mayShowPersistent reports whether generations include persistent registrations. Running consumers see them as in
// ZooKeeper, but only until Kafka-protocol members join the group, whose share they must not reduce.
func (ms *membership) mayShowPersistent() bool {
	return ms.View.HasConsumers(ms.name) && !ms.involvesKafkaMembers()
}

// isOutdated reports whether other registrations count now than when want was computed.
func (ms *membership) isOutdated() bool {
	if ms.sidesSeparate != ms.View.SidesSeparate(ms.name) {
		return true
	}
	return ms.hasPersistent && ms.showsPersistent != ms.mayShowPersistent()
}

// registrationZnodes yields the group's registrations in ascending ID, or none if sidesSeparate is set.
func (ms *membership) registrationZnodes(yield func(memberID string, z *state.Znode) bool) {
	if !ms.sidesSeparate {
		ms.View.ZnodeChildren(state.GroupDir(ms.name)+"/ids", yield)
	}
}

// counts reports whether the next generation considers a registration.
func (ms *membership) counts(memberID string, z *state.Znode) bool {
	// The znode is ephemeral, or the cluster's feature level is so old that persistent ones count the same.
	countsAsRunning := ms.View.BindsMembers(z)
	if countsAsRunning {
		return true
	}
	// Only a running consumer reserves metadata space for the topics of its filter (filterspace.go).
	return ms.showsPersistent && !hasFilter(ms.registration(memberID, z).reg)
}

// invalidate makes the next refresh read the registrations again, and choose again who assigns the partitions.
func (ms *membership) invalidate() { ms.stale = true }

// forget drops a cached registration whose znode is gone.
func (ms *membership) forget(memberID string) { delete(ms.fresh, memberID) }

// wanted is the content of the next generation, if it were published now.
type wanted struct {
	members      []string               // IDs of members with valid registrations, sorted
	topics       []string               // subscribed topics, including nonexistent ones, sorted
	hasFilter    bool                   // a member has a whitelist or blacklist, so the generation includes the list of all topics
	placeholders []*statepb.Placeholder // fake consumers whose partitions go to the Kafka-protocol members
	digest       string                 // hash of all inputs to the members' assignors
	// hides reports whether ACLs hide a topic from all members that have a filter, while no other member subscribes
	// to it by name. A hidden topic stays in topics, because a later ACL may reveal it, but its changes must cause
	// no rebalance. hides is nil unless the group has a filter and the cluster enforces ACLs.
	hides func(topic string) bool
}

func (w *wanted) isHidden(topic string) bool { return w.hides != nil && w.hides(topic) }

// rebuildWanted recomputes want, regs and families from the znodes, and calls registered for each member that is new
// or has changed its subscription. It also updates the group's entry in groupsByTopic, the index by which a topic's
// changes find their groups. completeWanted must follow.
func (ms *membership) rebuildWanted(registered func(memberID string, p parsed)) {
	ms.stale = false
	ms.sidesSeparate = ms.View.SidesSeparate(ms.name)
	ms.showsPersistent = ms.mayShowPersistent()
	ms.hasPersistent = false
	w := wanted{}
	seen := make(map[string]parsed, len(ms.regs)+1)
	ms.families = map[string]int{}
	topics := map[string]bool{}
	// Members usually have equal subscriptions, so each is evaluated once. Both maps are by subscriptionKey.
	added := map[string]bool{}
	filters := map[string]state.Registration{}
	writers := map[state.Writer]bool{} // the clients that registered filters, whose ACLs limit what those match
	for memberID, z := range ms.registrationZnodes {
		ms.hasPersistent = ms.hasPersistent || z.Stat.Session() == 0
		if !ms.counts(memberID, z) {
			continue
		}
		old, known := ms.regs[memberID]
		p := ms.registration(memberID, z)
		seen[memberID] = p
		if !p.ok {
			continue // hide it, or every member's rebalance would fail
		}
		subscriptionIsNew := !known || p.subscriptionKey != old.subscriptionKey
		if old.mzxid != p.mzxid && subscriptionIsNew {
			registered(memberID, p)
		}
		w.members = append(w.members, memberID)
		ms.families[p.reg.Dialect.Family()]++
		if hasFilter(p.reg) {
			filters[p.subscriptionKey] = p.reg
			writers[writerOf(z)] = true
			continue
		}
		if !added[p.subscriptionKey] {
			for _, t := range p.reg.Topics {
				topics[t.Topic] = true
			}
		}
		added[p.subscriptionKey] = true
	}
	ms.regs = seen
	clear(ms.fresh)
	w.hasFilter = len(filters) > 0
	if w.hasFilter && ms.cfg.Sees != nil {
		w.hides = ms.hiddenFrom(writers, maps.Clone(topics))
	}
	for _, r := range filters {
		ms.addMatches(topics, r)
	}
	w.topics = slices.Sorted(maps.Keys(topics))
	ms.want = w
	ms.groupsByTopic.Set(ms.name, w.topics, w.hasFilter)
}

// addMatches adds the topics that a filter selects.
func (ms *membership) addMatches(topics map[string]bool, r state.Registration) {
	matches := selects(r)
	ms.View.Topics(func(t *state.Topic) bool {
		if !topics[t.Name] && ms.mayMatch(r, t.Name) && matches(t.Name) {
			topics[t.Name] = true
		}
		return true
	})
}

// mayMatch reports whether a filter is applied to a topic at all. Consumers of 0.8.1 cannot exclude internal
// topics, so a filter gets one only by naming it.
func (ms *membership) mayMatch(r state.Registration, topic string) bool {
	if !state.InternalTopic(topic) {
		return true
	}
	return isLiteralFilter(r, topic)
}

// completeWanted adds the parts of want that depend on who assigns. coordinated means that the coordinator does.
func (ms *membership) completeWanted(coordinated bool) {
	ms.want.placeholders = ms.kafkaMembers.Placeholders(ms.name)
	ms.want.digest = ms.wantedDigest(coordinated)
}

// isLiteralFilter reports whether a filter is exactly the topic's name, which is how the console
// consumer subscribes.
func isLiteralFilter(r state.Registration, topic string) bool {
	return len(r.Topics) == 1 && r.Topics[0].Topic == topic
}

// topicListNotifies reports whether the change to the topic list is enough to make every member with
// a filter rebalance. They ignore the event unless their set of matching topics changed.
func (ms *membership) topicListNotifies(published *state.ZooKeeperGroup) bool {
	var moved []string // the topics that enter or leave the generation
	for _, name := range ms.want.topics {
		if _, ok := published.Topic(name); !ok {
			moved = append(moved, name)
		}
	}
	if published != nil {
		for _, t := range published.Topics {
			if _, ok := slices.BinarySearch(ms.want.topics, t.Name); !ok {
				moved = append(moved, t.Name)
			}
		}
	}
	for memberID, p := range ms.regs {
		if !p.ok || !hasFilter(p.reg) {
			continue
		}
		matches := selects(p.reg)
		sees := func(string) bool { return ms.cfg.Sees == nil } // with ACLs, an unknown writer may see nothing
		if z, ok := ms.registrationZnode(memberID); ok && z.Writer != nil {
			sees = ms.cfg.Sees.OfWriter(ms.View, *z.Writer)
		}
		noticesChange := slices.ContainsFunc(moved, func(topic string) bool { return matches(topic) && sees(topic) })
		if !noticesChange || !filterSupported(p.reg) {
			return false
		}
	}
	return true
}

// wantedDigest summarizes the wanted generation. It equals generation.publishedDigest once that is published.
func (ms *membership) wantedDigest(coordinated bool) string {
	var b strings.Builder
	for _, m := range ms.want.members {
		b.WriteString(ms.regs[m].digestLine)
	}
	for _, p := range ms.want.placeholders {
		b.WriteString(placeholderLine(p.Id, slices.Sorted(slices.Values(p.Topics))))
	}
	for _, name := range ms.want.topics {
		if ms.want.isHidden(name) {
			continue
		}
		st := state.ShownTopic{Name: name}
		if t, ok := ms.View.Topic(name); ok {
			st.ID = t.ID
			st.Partitions = t.Partitions
		}
		b.WriteString(topicLine(st))
	}
	return digestOf(b.String() + modeLine(coordinated))
}

// digestOf hashes lines to bound the memory per group. Empty input has an empty digest.
func digestOf(lines string) string {
	if lines == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(lines))
	return string(sum[:])
}

// mayRead reports whether a member names a topic, or has a filter that does not exclude it.
func (ms *membership) mayRead(topic string) bool {
	if _, wanted := slices.BinarySearch(ms.want.topics, topic); wanted {
		return true
	}
	for _, p := range ms.regs {
		if p.ok && hasFilter(p.reg) && selects(p.reg)(topic) {
			return true
		}
	}
	return false
}

// hasSilentMember reports whether a member's session has missed a ping, and so is likely to expire soon.
func (ms *membership) hasSilentMember() bool {
	for _, p := range ms.regs {
		if ms.silent(id.SessionID(p.session)) {
			return true
		}
	}
	return false
}

// partitions returns the partitions of the group's topics.
func (ms *membership) partitions() map[id.TopicID][]int32 {
	partitions := map[id.TopicID][]int32{}
	for _, name := range ms.want.topics {
		if t, ok := ms.View.Topic(name); ok {
			partitions[t.ID] = state.AllPartitions(t.Partitions)
		}
	}
	return partitions
}
