package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/jvmconsumer"
)

// viewGroup is a simulated group in an upgraded cluster that has turned member views on.
type viewGroup struct{ *mixedGroup }

func newViewGroup(t testing.TB) viewGroup { return newViewGroupAt(t, state.MinServedLevel) }

func newViewGroupAt(t testing.TB, level uint32) viewGroup {
	w := viewGroup{newMixedGroup(t)}
	w.must(&pb.Command{Body: &pb.Command_RaiseLevel{RaiseLevel: &pb.RaiseLevel{Level: level}}})
	w.configure("brokers", state.AllBrokers, state.ClusterLegacyAssignment, state.AssignAuto)
	return w
}

func (w viewGroup) configure(typ, name, key, value string) {
	w.must(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: typ, Name: name, ZnodeVersion: -1,
		Entries: []*pb.ConfigEntry{{Name: key, Value: value}}}}})
}

// jvm adds a JVM consumer with a generated ID.
func (w viewGroup) jvm(topics string, assignor predict.Assignor) *zkMember {
	m := w.add(fmt.Sprintf("g_host-1700000000000-%08x", len(w.members)), state.DialectJVM, topics)
	m.assignor = assignor
	return m
}

// join starts n such consumers, and lets the group settle after each.
func (w viewGroup) join(n int, topics string, assignor predict.Assignor) (last *zkMember) {
	for range n {
		last = w.jvm(topics, assignor)
		last.start()
		w.pass(3 * time.Second)
	}
	return last
}

func (w viewGroup) wantMode(mode, reason string) {
	w.t.Helper()
	if got, why := w.s.View().AssignedBy("g"); got != mode || !strings.Contains(why, reason) {
		w.t.Fatalf("assigned by %s: %s; want %s: %s\n%s", got, why, mode, reason, w.out.String())
	}
}

// wantShares checks the number of partitions of each member that was ever added.
func (w viewGroup) wantShares(want ...int) {
	w.t.Helper()
	var got []int
	for _, m := range w.members {
		got = append(got, len(m.owned))
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("shares %v, want %v\n%s", got, want, w.out.String())
	}
}

// Replacing a member notifies four others, whatever the size of the group.
func TestViewsRollingDeploy(t *testing.T) {
	for _, size := range []int{30, 100} {
		w := newViewGroup(t)
		w.check = nil
		w.topic("t", 2*size)
		for i := range size {
			w.jvm("t:2", predict.Assignor(i%3)).start()
		}
		w.pass(3 * time.Second)
		w.events = 0
		for _, old := range w.members[:5] {
			old.quit(false)
			w.pass(3 * time.Second)
			w.failover()
			w.join(1, "t:2", predict.Range)
		}
		w.wantShares(append(make([]int, 5), slices.Repeat([]int{2}, size)...)...)
		if w.events != 20 || w.failures != 0 || len(w.gates) != 0 {
			t.Errorf("%d members: %d events, %d failures, holds %v", size, w.events, w.failures, w.gates)
		}
		if history := w.row().Rebalances; len(history[len(history)-1].Moved()) != 2 {
			t.Errorf("last entry: %+v", history[len(history)-1])
		}
	}
}

// The first member reads everything at once. Each later one has its share after its first rebalance, so
// that no start position changes once it has started.
func TestViewsBurstOfJoins(t *testing.T) {
	w := newViewGroup(t)
	w.unreadTopic("t", 40)
	w.pass(time.Second)
	for n := 1; n <= 20; n++ {
		m := w.jvm("t:1", predict.Range)
		m.start()
		w.run()
		if len(m.owned) < 40/n || m.rebalances != 1 || strings.Contains(w.assignments(), "nobody") {
			t.Fatalf("member %d after %d rebalances: %s", n, m.rebalances, w.assignments())
		}
	}
	events := w.events
	w.pass(3 * time.Second)
	w.wantShares(slices.Repeat([]int{2}, 20)...)
	if w.events != events || w.failures != 0 {
		t.Errorf("%d later events, %d failures", w.events-events, w.failures)
	}
}

// A member that has released everything in a rebalance of its own loses nothing before it has claimed
// again, even if the coordinator has already proposed the revocation.
func TestViewsRevocationRacesWithRebalance(t *testing.T) {
	w := newViewGroup(t)
	w.topic("t", 4)
	first := w.join(1, "t:1", predict.Range)
	w.hold = true
	w.jvm("t:1", predict.Range).start()
	registration := w.held[0]
	w.held = nil
	w.settle(registration)
	first.rebalance()
	revocation := w.held[0]
	w.held = w.held[1:]
	w.settle(revocation)
	w.pass(time.Second)
	w.release()
	w.pass(time.Second)
	w.wantShares(2, 2)
	if w.failures != 0 {
		t.Errorf("%d failed attempts", w.failures)
	}
}

// A claim from an outdated view is refused, and only a second one shows that the member ignores its view.
func TestViewsStrayClaims(t *testing.T) {
	w := newViewGroup(t)
	w.topic("t", 4)
	m := w.join(2, "t:1", predict.Range)
	stray := func() {
		other := w.members[0].owned[0]
		m.want, m.threads[other] = []id.TopicPartition{other}, m.name+"-0"
		m.claimNext()
		w.pass(5 * time.Second)
		w.wantShares(2, 2)
	}
	stray()
	w.wantMode(state.AssignByCoordinator, "")
	stray()
	w.failover()
	w.pass(time.Second)
	w.wantMode(state.AssignByClient, m.name+" did not claim")
	m.quit(false)
	w.pass(5 * time.Second)
	w.wantMode(state.AssignByCoordinator, "")
}

// A stuck member keeps its share and its session, and is reported. It delays only its own partitions.
func TestViewsStalledMember(t *testing.T) {
	w := newViewGroup(t)
	w.topic("t", 12)
	stuck := w.join(3, "t:1", predict.Range)
	stuck.paused = true
	w.members[0].quit(false)
	w.pass(16 * time.Second)
	w.wantShares(0, 6, 4)
	w.failover()
	w.pass(time.Second)
	w.wantMode(state.AssignByCoordinator, stuck.name+" has not finished")
	w.join(1, "t:1", predict.Range) // it takes what the stuck member has not claimed
	w.wantShares(0, 4, 4, 4)
	stuck.paused = false
	w.pass(time.Second)
	if _, why := w.s.View().AssignedBy("g"); strings.Contains(why, stuck.name) {
		t.Error(why)
	}

	stuck.paused = true // now it does not release
	last := w.join(1, "t:1", predict.Range)
	w.pass(jvmconsumer.StartHold)
	w.wantShares(0, 3, 4, 3, 2)
	w.pass(jvmconsumer.LongHold)
	w.wantShares(0, 3, 4, 3, 2)
	if stuck.expired || !last.started {
		t.Errorf("its session was expired: %v; the new member has started: %v", stuck.expired, last.started)
	}
	stuck.paused = false
	w.pass(time.Second)
	w.wantShares(0, 3, 3, 3, 3)
}

// Range members get co-partitioned topics and round-robin members even totals, also with one stream.
func TestViewsKeepTheAssignorsProperty(t *testing.T) {
	for _, topics := range []string{"a:1,b:1,c:1", "a:2,b:2,c:2", "~a|b|c"} {
		for _, assignors := range [][2]predict.Assignor{{predict.Range, predict.Range}, {predict.RoundRobin011, predict.RoundRobin011},
			{predict.RoundRobin10, predict.RoundRobin10}, {predict.RoundRobin10, predict.Range}} {
			w := newViewGroup(t)
			for _, name := range []string{"a", "b", "c"} {
				w.topic(name, 5)
			}
			w.join(1, topics, assignors[0])
			w.join(2, topics, assignors[1])
			if assignors[0] != assignors[1] { // the new majority counts from the next change
				w.join(1, topics, assignors[1])
			}
			w.pass(3 * time.Second)
			w.wantMode(state.AssignByCoordinator, "")
			if assignors[1] != predict.Range {
				w.wantShares(5, 5, 5)
				continue
			}
			for n := range int32(5) {
				owner := func(topic string) string { return w.s.View().Holding("g", topic, n).Consumer }
				if owner("a") == "" || owner("a") != owner("b") || owner("a") != owner("c") || len(w.gaveUp) > 0 {
					t.Fatalf("%s, %v: %s", topics, assignors, w.assignments())
				}
			}
		}
	}
}

// A slow member's claims from the previous generation are no evidence of its assignor.
func TestViewsIgnoreOutdatedClaims(t *testing.T) {
	const topics = "a:1,b:1,c:1"
	for _, partitions := range []int{1, 5} {
		w := newViewGroup(t)
		for _, name := range []string{"a", "b", "c"} {
			w.topic(name, partitions)
		}
		slow, second := w.jvm(topics, predict.RoundRobin10), w.jvm(topics, predict.RoundRobin10)
		slow.paused, second.paused = true, true
		slow.start()
		w.pass(time.Second)
		slow.arm()
		slow.want, _ = slow.assignment()
		second.start()
		w.pass(4 * time.Second)
		slow.readNext()
		second.paused = false
		w.pass(2 * time.Second)
		slow.paused = false
		w.pass(10 * time.Second)
		w.wantMode(state.AssignByCoordinator, "")
		w.join(1, topics, predict.RoundRobin10)
		w.wantShares(partitions, partitions, partitions)
	}
}

// Range and round-robin members that start together get views before any runs out of attempts.
func TestViewsEndADispute(t *testing.T) {
	w := newViewGroup(t)
	w.topic("a", 8)
	w.topic("b", 8)
	for i := range 4 {
		w.jvm("a:1,b:1", predict.Assignor(i%2)).start()
	}
	w.pass(8 * time.Second)
	if w.wantShares(4, 4, 4, 4); len(w.gaveUp) > 0 {
		t.Errorf("%v gave up", w.gaveUp)
	}
}

// Only identified JVM consumers get views, and turning views on interrupts nobody.
func TestViewsModes(t *testing.T) {
	w := newViewGroup(t)
	w.configure("brokers", state.AllBrokers, state.ClusterLegacyAssignment, "")
	w.topic("t", 12)
	w.join(2, "t:1", predict.Range)
	w.wantMode(state.AssignByClient, "default in migrated clusters and those created before 0.4.0")
	before, events := w.owners(), w.events
	w.configure("brokers", state.AllBrokers, state.ClusterLegacyAssignment, state.AssignAuto)
	w.pass(time.Second)
	w.wantMode(state.AssignByCoordinator, "cluster has")
	if w.owners() != before || w.events != events {
		t.Errorf("%d events; %s became %s", w.events-events, before, w.owners())
	}
	for reason, m := range map[string]*zkMember{
		"kafka-node":        w.add("g_node", state.DialectKafkaNode, "t:1"),
		"fixed consumer.id": w.add("g_fixed", state.DialectJVM, "t:1"),
		"does not register": w.add("other", state.DialectJVM, "t:1"),
	} {
		m.start()
		w.pass(3 * time.Second)
		if w.wantMode(state.AssignByClient, reason); len(m.owned) != 4 {
			t.Errorf("%s: %s", reason, w.owners())
		}
		m.quit(false)
		w.pass(3 * time.Second)
		w.wantMode(state.AssignByCoordinator, "")
	}
	w.configure(state.GroupConfigs, "g", state.LegacyAssignment, state.AssignByCoordinator)
	w.member("g_fixed").start()
	w.pass(time.Second)
	w.wantMode(state.AssignByCoordinator, "group has")
	w.configure(state.GroupConfigs, "g", state.LegacyAssignment, state.AssignByClient)
	w.pass(time.Second)
	w.wantMode(state.AssignByClient, "group has")
	if w.wantShares(4, 4, 0, 4, 0); w.failures != 0 {
		t.Errorf("%d failed attempts", w.failures)
	}
}

// Old and new members get equal shares without placeholders, whichever kind was there first.
func TestViewsInMixedGroups(t *testing.T) {
	for _, classic := range []bool{false, true} {
		w := newViewGroup(t)
		w.topic("t", 12)
		for i, share := range []int{4, 2} {
			m := w.consumer(fmt.Sprint("M", i), "t")
			m.classic = classic
			m.start()
			w.pass(10 * time.Second)
			w.join(2, "t:2", predict.Assignor(i))
			w.pass(15 * time.Second)
			w.wantShares(slices.Repeat([]int{share}, len(w.members))...)
			if row, _ := w.s.View().ZooKeeperGroup("g"); len(m.owned) != share || row.Placeholders() || w.failures != 0 {
				t.Errorf("%s, %d failures", w.assignments(), w.failures)
			}
		}
	}
}

// Under random faults, listeners, topic changes and switches of mode, no partition has two owners. Afterwards all
// partitions are read, and a new coordinator changes nothing.
func TestViewsProperty(t *testing.T) { testViewsProperty(t, state.MinServedLevel) }

func testViewsProperty(t *testing.T, level uint32) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newViewGroupAt(t, level)
		w.topic("t", rapid.IntRange(1, 12).Draw(rt, "partitions"))
		w.topic("u", 3)
		for range rapid.IntRange(1, 5).Draw(rt, "old members") {
			w.jvm(rapid.SampledFrom([]string{"t:1", "t:3", "t:1,u:1", "~t|u"}).Draw(rt, "topics"),
				rapid.SampledFrom([]predict.Assignor{predict.Range, predict.RoundRobin10}).Draw(rt, "assignor"))
		}
		for i := range 2 {
			w.consumer(fmt.Sprint("M", i), "t").classic = rapid.Bool().Draw(rt, "classic")
		}
		threw, slow := false, false
		for range rapid.IntRange(1, 60).Draw(rt, "steps") {
			switch u, exists := w.s.View().Topic("u"); rapid.IntRange(0, 12).Draw(rt, "kind") {
			case 5:
				w.configure(state.GroupConfigs, "g", state.LegacyAssignment, rapid.SampledFrom([]string{state.AssignAuto, state.AssignByClient}).Draw(rt, "mode"))
			case 6:
				if exists {
					w.must(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "u", TopicId: u.ID[:]}}})
				} else {
					w.unreadTopic("u", 3)
				}
			case 7:
				m := w.members[rapid.IntRange(0, len(w.members)-1).Draw(rt, "whose listener")]
				m.listener = rapid.SampledFrom(listeners).Draw(rt, "listener")
				threw = threw || m.throws != [2]bool{} || m.needsTopics
				slow = slow || m.delay != [2]time.Duration{}
			default:
				w.randomStep(rt)
			}
		}
		w.lose = ""
		w.configure(state.GroupConfigs, "g", state.LegacyAssignment, state.AssignAuto)
		for _, m := range w.kafkaMembers {
			m.paused = false
		}
		for _, m := range w.members {
			m.paused, m.listener = false, (listener{})
			if m.act == actIdle {
				m.restart()
			}
		}
		w.pass(45 * time.Second)
		for _, m := range w.members {
			if m.act == actGivenUp && !m.started { // its application got an exception
				m.quit(false)
			}
		}
		// In the shared view that a listener may have caused, different assignors conflict as on Kafka.
		if row, _ := w.s.View().ZooKeeperGroup("g"); threw && row != nil && row.Nonconforming != "" && w.member(row.Nonconforming).act != actGone {
			w.member(row.Nonconforming).quit(false)
		}
		w.configure(state.GroupConfigs, "g", "legacy.fallback", "")
		if threw { // as on Kafka, a member that has given up waits for a change
			w.join(1, "t:1", predict.Range)
		}
		w.pass(45 * time.Second)
		for _, m := range w.members {
			if m.act == actGivenUp && len(m.owned) == 0 && (threw || slow) { // as on Kafka, and it has nothing to read
				m.act = actSteady
			}
		}
		before, events := w.assignments(), w.events
		w.failover()
		w.pass(3 * time.Second)
		if strings.Contains(before, "nobody") || !w.steady() || w.assignments() != before || w.events != events {
			mode, why := w.s.View().AssignedBy("g")
			rt.Fatalf("%s: %s\n%s\nafter a failover and %d events: %s\n%s\n%s", mode, why, before, w.events-events, w.assignments(), w.dump(), w.out.String())
		}
	})
}

// A starting member reads the rest of its share while one holder hangs, and equal partition numbers stay
// together.
func TestHungHolderDelaysOnlyItsOwnPartitions(t *testing.T) {
	for then, share := range map[string]int{"resumes": 12, "leaves": 16, "fails": 8} {
		w := newViewGroup(t)
		w.topic("a", 24)
		w.topic("b", 24)
		hung := w.join(3, "a:1,b:1", predict.Range)
		hung.paused = true
		m := w.join(1, "a:1,b:1", predict.Range)
		w.pass(6 * time.Second)
		readers := w.readers()
		for n := range int32(24) {
			if a := readers[id.TopicPartition{Topic: "a", Partition: n}]; a == "" || a != readers[id.TopicPartition{Topic: "b", Partition: n}] {
				t.Fatal(w.assignments())
			}
		}
		if counts := w.rebalancesDuring(func() { w.failover(); w.pass(time.Minute) }); slices.Max(counts) > 0 || !m.started {
			t.Errorf("during the wait: rebalances %v, started %v", counts, m.started)
		}
		hung.paused, hung.throws[beforeRelease] = false, then == "fails"
		if then == "leaves" {
			hung.quit(false)
		}
		w.pass(7 * time.Second)
		if len(m.owned) != share || m.rebalances > 1 || len(w.readers()) != 48 {
			t.Errorf("the holder %s: %d further rebalances: %s", then, m.rebalances, w.assignments())
		}
	}
}

// A group whose claims have not shown its assignor keeps the shared view when a hidden topic appears.
func TestHiddenTopicDoesNotChangeTheMode(t *testing.T) {
	w := newViewGroup(t)
	w.principal, w.hidden = "User:reader", map[string]bool{"hidden": true}
	w.coordinator.Config.Sees = func(*state.View, acl.Client) func(string) bool {
		return func(topic string) bool { return !w.hidden[topic] }
	}
	w.topic("a", 4)
	w.topic("b", 4)
	for range 2 {
		m := w.jvm("~.*", predict.Range)
		m.paused = true
		m.start()
	}
	w.pass(time.Minute)
	w.wantMode(state.AssignByClient, "have not yet shown")
	w.unreadTopic("hidden", 1)
	w.pass(time.Second)
	w.wantMode(state.AssignByClient, "have not yet shown")
}
