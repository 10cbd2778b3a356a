package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The kinds of member.
const zooKeeperKind, classicKind, consumerKind = "ZooKeeper-based", "classic", "KIP-848"

// maxUnread is the promised 8 s, plus a heartbeat and the batching of a rebalance.
const maxUnread = 10 * time.Second

// fleet is a group whose members all read the same topics.
type fleet struct {
	viewGroup
	sizes           map[string]int // by topic
	oldAssignor     predict.Assignor
	classicAssignor string
	running         []string
	outnumbered     bool // the ZooKeeper-based members have been the majority
}

func newFleet(t testing.TB, mode string, sizes ...int) *fleet {
	a := &fleet{viewGroup: newViewGroup(t), sizes: map[string]int{}, classicAssignor: "range"}
	a.configure(state.GroupConfigs, "g", state.LegacyAssignment, mode)
	for i, n := range sizes {
		a.sizes[fmt.Sprint("t", i)] = n
		a.topic(fmt.Sprint("t", i), n)
	}
	return a
}

func (a *fleet) launch(kind string) {
	topics := slices.Sorted(maps.Keys(a.sizes))
	if kind == zooKeeperKind {
		m := a.jvm(strings.Join(topics, ":1,")+":1", a.oldAssignor)
		m.start()
		a.outnumbered = a.outnumbered || len(a.members) > len(a.kafkaMembers)
		a.running = append(a.running, m.name)
		return
	}
	m := a.consumer(fmt.Sprint("M", len(a.kafkaMembers)), topics...)
	m.classic, m.assignor = kind == classicKind, a.classicAssignor
	m.eager = a.classicAssignor != "cooperative-sticky"
	m.maxPoll = 5 * time.Minute
	a.running = append(a.running, m.start().name)
}

func (a *fleet) launchSequentially(kinds ...string) {
	for _, kind := range kinds {
		a.launch(kind)
		a.pass(12 * time.Second)
	}
}

func (a *fleet) stop(name string) {
	a.running = slices.DeleteFunc(a.running, func(other string) bool { return other == name })
	if m := a.member(name); m != nil {
		m.quit(false)
	} else {
		a.kafkaMember(name).leave()
	}
}

func (a *fleet) setHung(name string, hung bool) {
	if m := a.member(name); m != nil {
		m.paused = hung
	} else {
		a.kafkaMember(name).paused = hung
	}
}

func (a *fleet) allPartitions() (all []id.TopicPartition) {
	for _, topic := range slices.Sorted(maps.Keys(a.sizes)) {
		for n := range int32(a.sizes[topic]) {
			all = append(all, id.TopicPartition{Topic: topic, Partition: n})
		}
	}
	return all
}

// unreadDuring lets time pass, and returns each partition's total time without a reader.
func (a *fleet) unreadDuring(d time.Duration) map[id.TopicPartition]time.Duration {
	return a.unreadUnless(d, func() bool { return false })
}

// unreadUnless does not count the time during which excused holds.
func (a *fleet) unreadUnless(d time.Duration, excused func() bool) map[id.TopicPartition]time.Duration {
	const step = 500 * time.Millisecond
	unread := map[id.TopicPartition]time.Duration{}
	for range d / step {
		a.pass(step)
		readers := a.readers()
		for _, tp := range a.allPartitions() {
			if readers[tp] == "" && !excused() {
				unread[tp] += step
			}
		}
	}
	return unread
}

// isShareOf reports whether the coordinator has assigned a partition to a member.
func (a *fleet) isShareOf(name string, tp id.TopicPartition) bool {
	topic, _ := a.s.View().Topic(tp.Topic)
	p := state.TopicIDPartition{Topic: topic.ID, Partition: tp.Partition}
	if m := a.kafkaMember(name); m != nil {
		stored := a.row().Member(m.id).Consumer
		return stored.Target.Has(p) || stored.Revoking.Has(p)
	}
	row, _ := a.s.View().ZooKeeperGroup("g")
	return row.MemberViewOf(name).Target.Has(p)
}

// spread returns the difference between the largest and the smallest share of the running members.
func (a *fleet) spread() int {
	totals := make([]int, len(a.running))
	for _, reader := range a.readers() {
		totals[slices.Index(a.running, reader)]++
	}
	return slices.Max(totals) - slices.Min(totals)
}

// splitsNumbers reports whether two members read the same partition number of equally sized topics.
func (a *fleet) splitsNumbers() bool {
	first := map[[2]int]string{}
	for tp, reader := range a.readers() {
		key := [2]int{a.sizes[tp.Topic], int(tp.Partition)}
		if first[key] != "" && first[key] != reader {
			return true
		}
		first[key] = reader
	}
	return false
}

// disturb draws an event that does not concern the hung member. It leaves the group with a ZooKeeper-based
// member, because everybody waits in the rebalance of a classic group.
func (a *fleet) disturb(rt *rapid.T, hung string) {
	if len(a.members) == 0 {
		a.launch(zooKeeperKind)
		return
	}
	others := slices.DeleteFunc(slices.Clone(a.running), func(name string) bool { return name == hung })
	other := rapid.SampledFrom(others).Draw(rt, "other member")
	old := a.member(other)
	switch event := rapid.SampledFrom([]string{zooKeeperKind, classicKind, consumerKind, "leave", "expiry", "growth"}).Draw(rt, "event"); {
	case event == "growth":
		for _, topic := range slices.Sorted(maps.Keys(a.sizes)) {
			a.sizes[topic]++
			a.topic(topic, a.sizes[topic])
		}
	case event != "leave" && event != "expiry":
		a.launch(event)
	case old != nil && len(a.members) == 1:
		a.failover()
	case old != nil && event == "expiry":
		old.quit(true)
		old.owned = nil
	default:
		a.stop(other)
	}
}

// One member hangs, and something happens to its group. Only its own partitions wait for it. When it has
// resumed, the assignment keeps the promise of the assignor that the group began with.
func TestSlowMemberDelaysOnlyItsOwnPartitions(t *testing.T) {
	sizes := rapid.OneOf(rapid.SliceOfN(rapid.SampledFrom([]int{1, 2, 5, 12}), 1, 3), rapid.Just(slices.Repeat([]int{1}, 12)))
	kinds := rapid.SliceOfN(rapid.SampledFrom([]string{zooKeeperKind, classicKind, consumerKind}), 2, 5)
	rapid.Check(t, func(rt *rapid.T) {
		mode := rapid.SampledFrom([]string{state.AssignAuto, state.AssignByClient}).Draw(rt, "mode")
		a := newFleet(t, mode, sizes.Draw(rt, "partitions")...)
		a.oldAssignor = rapid.SampledFrom([]predict.Assignor{predict.Range, predict.RoundRobin10}).Draw(rt, "old assignor")
		a.classicAssignor = rapid.SampledFrom([]string{"range", "roundrobin", "cooperative-sticky"}).Draw(rt, "classic assignor")
		members := kinds.Draw(rt, "members")
		a.launchSequentially(members...)
		fail := func(format string, args ...any) {
			by, why := a.s.View().AssignedBy("g")
			rt.Fatalf("%s\n%s\nassigned by %s: %s", fmt.Sprintf(format, args...), a.assignments(), by, why)
		}
		hasMemberViews := func() bool { row, _ := a.s.View().ZooKeeperGroup("g"); return row.HasMemberViews() }

		hung := rapid.SampledFrom(a.running).Draw(rt, "hung member")
		a.setHung(hung, true)
		hadMemberViews, start := hasMemberViews(), a.assignments()
		a.disturb(rt, hung)
		before := a.readers()
		wasIdle := !slices.Contains(slices.Collect(maps.Values(before)), hung) // so it counts as a newcomer
		// A group leaves its member views to show its assignor. A hung consumer then blocks the others, as on Kafka.
		unread := a.unreadUnless(20*time.Second, func() bool { return a.member(hung) != nil && !hasMemberViews() })
		// As on Kafka, consumers that assign for themselves cannot claim what a hung one has not released.
		everybodyWaits := a.member(hung) != nil && !(hadMemberViews && hasMemberViews())
		// Their assignor can also shift a partition to a Kafka-protocol member. It comes back only from a
		// classic one, because the heartbeats of a hung KIP-848 member still accept it.
		k := a.kafkaMember(hung)
		keepsShifted := k != nil && !hadMemberViews && !k.classic
		for _, tp := range a.allPartitions() {
			isNewShare := before[tp] == "" || wasIdle || keepsShifted && a.member(before[tp]) != nil
			mayEvenOut := hasMemberViews() || a.kafkaMember(before[tp]) != nil // the coordinator assigns to both members
			if everybodyWaits || unread[tp] <= maxUnread || (isNewShare || mayEvenOut) && a.isShareOf(hung, tp) {
				continue
			}
			fail("%v was unread for %v while %s hung\n%s", tp, unread[tp], hung, start)
		}
		// With the shared view, a newcomer may wait as long as every partition has a reader.
		mayWait := !hasMemberViews() && len(a.readers()) == len(a.allPartitions())
		if !mayWait && slices.ContainsFunc(a.members, func(m *zkMember) bool { return m.act == actJoining }) {
			fail("a registration waits for %s", hung)
		}

		if rapid.Bool().Draw(rt, "failover") {
			a.failover()
		}
		a.setHung(hung, false)
		a.pass(15 * time.Second)
		for _, m := range a.members {
			if m.act == actGivenUp && everybodyWaits { // as on Kafka, it needs another event
				m.pending = true
			}
		}
		a.pass(10 * time.Second)
		oldRange, classicRange := a.oldAssignor == predict.Range, a.classicAssignor == "range"
		isRange := members[0] == zooKeeperKind && oldRange || members[0] == classicKind && classicRange
		row, _ := a.s.View().ZooKeeperGroup("g")
		isOutvoted := members[0] != zooKeeperKind && (!slices.Contains(a.running, "M0") || a.outnumbered && isRange != oldRange)
		switch {
		case len(a.readers()) != len(a.allPartitions()):
			fail("partitions are unread at the end")
		case mode == state.AssignByClient && hasMemberViews():
			fail("the group's setting was overridden")
		case isOutvoted:
		case !hasMemberViews() && !row.Placeholders(): // no claims could show the consumers' assignor, so they keep everything
		case !hasMemberViews() && isRange != oldRange: // the consumers run their own assignor
		case isRange && a.splitsNumbers():
			fail("equal partition numbers are split")
		case !isRange && a.spread() > 2:
			fail("the shares are uneven")
		}
	})
}
