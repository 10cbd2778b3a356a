package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// w.add creates a simulated ZooKeeper-based consumer ("t:2": topic t, two threads; "~" starts a
// pattern), and w.consumer a Kafka-protocol member. w.pass simulates time. See mixed_model_test.go.

// want checks each member's partitions. Unowned ones are listed under "nobody".
func (w *mixedGroup) want(t *testing.T, when, want string) {
	t.Helper()
	if got := w.assignments(); got != want {
		t.Errorf("%s: %s\nwant %s\n%s", when, got, want, w.out.String())
	}
	w.out.Reset()
}

// The example of docs/dev/design/mixed-groups.md: three ZooKeeper-based members, joined by two and then
// three Kafka-protocol members.
func TestMixedDocumentedExample(t *testing.T) {
	w := newMixedGroup(t)
	w.topic("t", 12)
	for _, name := range []string{"g_L1", "g_L2", "g_L3"} {
		w.add(name, state.DialectJVM, "t:2").start()
	}
	w.pass(2 * time.Second)
	w.want(t, "only ZooKeeper-based members", "g_L1 t[0 1 2 3]; g_L2 t[4 5 6 7]; g_L3 t[8 9 10 11]")
	w.consumer("M1", "t").start()
	w.consumer("M2", "t").start()
	w.pass(5 * time.Second)
	w.want(t, "with two Kafka-protocol members", "M1 t[8 10]; M2 t[9 11]; g_L1 t[0 1 2 3]; g_L2 t[4 5]; g_L3 t[6 7]")
	m3 := w.consumer("M3", "t")
	m3.classic = true
	m3.start()
	w.pass(5 * time.Second)
	w.want(t, "with three Kafka-protocol members", "M1 t[8 10]; M2 t[9 11]; M3 t[6 7]; g_L1 t[0 1]; g_L2 t[2 3]; g_L3 t[4 5]")
	if w.failures > 0 {
		t.Errorf("%d rebalance attempts of ZooKeeper-based members failed", w.failures)
	}
}

// The coordinator infers the round-robin assignor from claims, and assigns the remaining partitions
// to the Kafka-protocol members.
func TestMixedWithRoundRobin(t *testing.T) {
	for _, assignor := range []predict.Assignor{predict.RoundRobin011, predict.RoundRobin10} {
		for _, zkFirst := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, legacy first %v", assignor, zkFirst), func(t *testing.T) {
				w := newMixedGroup(t)
				w.topic("orders", 12)
				w.topic("clicks", 5)
				old := func() {
					for _, name := range []string{"g_a", "g_b"} {
						m := w.add(name, state.DialectJVM, "orders:1,clicks:1")
						m.assignor = assignor
						m.start()
					}
				}
				startKafka := func() {
					w.consumer("M1", "orders", "clicks").start()
					w.consumer("M2", "orders", "clicks").start()
				}
				if zkFirst {
					old()
					w.pass(5 * time.Second)
					startKafka()
				} else {
					startKafka()
					w.pass(5 * time.Second)
					old()
				}
				w.pass(60 * time.Second)
				row, _ := w.s.View().ZooKeeperGroup("g")
				got := w.assignments()
				if strings.Contains(got, "nobody") || !w.steady() || predict.AssignorsOf(row) != assignor.Only() && zkFirst || w.coordinator.mixed.plan("g").assignors != assignor.Only() {
					t.Errorf("%s\n%s\n%s", got, w.dump(), w.out.String())
				}
				if zkFirst && w.failures > 0 {
					t.Errorf("%d attempts failed", w.failures)
				}
				for _, m := range w.kafkaMembers { // 17 partitions and four members
					if len(m.owned) < 3 || len(m.owned) > 6 {
						t.Errorf("%s has %d partitions: %s", m.name, len(m.owned), got)
					}
				}
			})
		}
	}
}

// With one topic, the two round-robin variants look alike until a placeholder joins. A wrong guess
// is corrected before the generation times out.
func TestMixedInfersAssignorPromptly(t *testing.T) {
	for _, assignor := range []predict.Assignor{predict.Range, predict.RoundRobin011, predict.RoundRobin10} {
		w := newMixedGroup(t)
		w.topic("t", 12)
		for _, name := range []string{"g_a", "g_b"} {
			m := w.add(name, state.DialectJVM, "t:1")
			m.assignor = assignor
			m.start()
		}
		w.pass(3 * time.Second)
		w.consumer("M1", "t").start()
		w.consumer("M2", "t").start()
		w.pass(5 * time.Second)
		if got := w.assignments(); strings.Contains(got, "nobody") || !w.steady() || w.failures > 0 {
			t.Errorf("%s: %s, %d attempts failed\n%s\n%s", assignor, got, w.failures, w.dump(), w.out.String())
		}
	}
}

// A classic member's rejoin is queued behind a group update while a ZooKeeper-based consumer
// registers. That JoinGroup then converts the group to server-side assignment.
func TestMixedRejoinTakesOver(t *testing.T) {
	w := newMixedGroup(t)
	w.topic("t", 1)
	m, zk := w.consumer("M1", "t"), w.add("g_a", state.DialectKafkaNode, "t:1")
	m.classic = true
	zk.start()
	w.run()
	zk.quit(false)
	w.run()
	m.start()
	w.run()
	w.lose = "dropped" // the next proposal is lost
	zk.restart()
	w.run()
	w.topic("t", 2)
	w.run()
	w.lose = ""
	w.pass(20 * time.Second)
	w.want(t, "together", "M1 t[1]; g_a t[0]")
}

// A classic group switches to server-side assignment when a ZooKeeper-based consumer joins, and
// keeps working after it leaves.
func TestMixedTakesOverAClassicGroup(t *testing.T) {
	for _, eager := range []bool{true, false} {
		w := newMixedGroup(t)
		w.topic("t", 6)
		for _, name := range []string{"C1", "C2"} {
			m := w.consumer(name, "t")
			m.classic, m.eager = true, eager
			m.start()
		}
		w.pass(10 * time.Second)
		w.want(t, "classic alone", "C1 t[0 2 4]; C2 t[1 3 5]")
		if w.row().Consumer {
			t.Error("a purely classic group was converted")
		}
		w.add("g_a", state.DialectJVM, "t:1").start()
		w.pass(10 * time.Second)
		w.want(t, "mixed", "C1 t[2 4]; C2 t[3 5]; g_a t[0 1]")
		w.member("g_a").quit(false)
		w.pass(10 * time.Second)
		w.want(t, "alone again", "C1 t[0 2 4]; C2 t[1 3 5]")
		if w.failures > 0 {
			t.Errorf("%d attempts failed", w.failures)
		}
	}
}

// refusals returns the rejections in the group's history.
func (w *mixedGroup) refusals() (out []string) {
	for _, r := range w.row().Rebalances {
		if r.Cause == "refused" {
			out = append(out, r.Text)
		}
	}
	return out
}

// Of two incompatible members the second is rejected, with a reason in the log and the history.
func TestMixedRejectsIncompatibleMembers(t *testing.T) {
	pykafka := func(w *mixedGroup) { w.add("p", state.DialectPykafka, "t:1").start() }
	startKafka := func(w *mixedGroup) { w.consumer("M1", "t").start() }
	pattern := func(w *mixedGroup) { w.add("g_x", state.DialectJVM, "~t(?=x)|t").start() }
	for _, c := range []struct {
		name          string
		first, second func(*mixedGroup)
		want          string
	}{
		{"pykafka first", pykafka, startKafka, "client M1 at h was refused: member p uses pykafka, whose assignment depends on partition leadership"},
		{"pykafka second", startKafka, pykafka, "p was refused: the group has Kafka-protocol members, and member p uses pykafka, whose assignment depends on partition leadership"},
		{"Java-only regex syntax", pattern, startKafka, "client M1 at h was refused: the pattern of member g_x"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newMixedGroup(t)
			w.topic("t", 4)
			c.first(w)
			w.pass(3 * time.Second)
			before := w.assignments()
			c.second(w)
			w.pass(20 * time.Second)
			refused := w.refusals()
			if len(refused) == 0 || !strings.HasPrefix(refused[0], c.want) || !strings.Contains(w.out.String(), "log: a member was refused: ") {
				t.Errorf("%q, want %q\n%s", refused, c.want, w.out.String())
			}
			if got := w.assignments(); !strings.HasPrefix(strings.ReplaceAll(got, "M1; ", ""), strings.TrimSuffix(before, ";")) {
				t.Errorf("before %s, after %s", before, got)
			}
		})
	}
	t.Run("Connect's workers are unrelated", func(t *testing.T) {
		w := newMixedGroup(t)
		w.topic("t", 4)
		w.exec(line{command: "join", name: "w1", kv: map[string]string{"type": "connect", "v": "2", "session": "60"}})
		w.pass(time.Second)
		w.add("g_a", state.DialectJVM, "t:1").start()
		w.pass(12 * time.Second)
		if got := w.refusals(); len(got) != 0 || w.generationNumber() == 0 {
			t.Errorf("%q\n%s", got, w.out.String())
		}
	})
}

// A generation waits up to max.poll.interval.ms for a busy member, so that ZooKeeper-based
// consumers do not waste their attempts. After that the member is removed.
func TestMixedMemberThatDoesNotPoll(t *testing.T) {
	for _, classic := range []bool{false, true} {
		for _, alreadyMixed := range []bool{false, true} { // the group already has a ZooKeeper-based member
			for _, pollInterval := range []time.Duration{time.Minute, 5 * time.Minute} {
				w := newMixedGroup(t)
				w.topic("t", 12)
				m := w.consumer("M1", "t")
				m.classic, m.maxPoll = classic, pollInterval
				m.start()
				w.pass(5 * time.Second)
				if alreadyMixed {
					w.add("g_a", state.DialectJVM, "t:1").start()
					w.pass(10 * time.Second)
				}
				before, number := w.assignments(), w.generationNumber()
				m.paused = true
				w.add(noInterim, state.DialectJVM, "t:1").start()
				w.pass(pollInterval - 5*time.Second)
				if got := strings.ReplaceAll(w.assignments(), "; "+noInterim, ""); got != before || w.generationNumber() != number {
					t.Errorf("classic %v: %s while a member was busy, before %s\n%s", classic, got, before, w.out.String())
				}
				if pollInterval > time.Minute {
					m.paused = false
				}
				w.pass(10 * time.Second)
				if got := w.assignments(); strings.Contains(got, "nobody") || strings.Contains(got, noInterim+";") || w.generationNumber() == number || w.failures > 0 || w.row().Member(m.id) != nil == m.paused {
					t.Errorf("classic %v, already mixed %v: %s, %d attempts failed\n%s\n%s", classic, alreadyMixed, got, w.failures, w.dump(), w.out.String())
				}
			}
		}
	}
}

// A mixed group needs generations to publish placeholders, so it ignores the disabling of the
// barrier gate. Once it is no longer mixed, Kafka-protocol members are rejected.
func TestMixedNeedsTheBarrier(t *testing.T) {
	w := newMixedGroup(t)
	w.topic("t", 4)
	w.add("g_a", state.DialectJVM, "t:1").start()
	w.pass(3 * time.Second)
	w.consumer("M1", "t").start()
	w.pass(5 * time.Second)
	w.want(t, "with the barrier", "M1 t[2 3]; g_a t[0 1]")
	w.must(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: state.GroupConfigs, Name: "g", ZnodeVersion: -1, Entries: []*pb.ConfigEntry{{Name: state.GatesOff, Value: "barrier"}}}}})
	w.pass(20 * time.Second)
	w.want(t, "switched off", "M1 t[2 3]; g_a t[0 1]")
	w.failover()
	w.pass(5 * time.Second)
	w.want(t, "with another coordinator", "M1 t[2 3]; g_a t[0 1]")
	if row, _ := w.s.View().ZooKeeperGroup("g"); row.Withdrawn {
		t.Error("the generation was withdrawn")
	}
	w.kafkaMember("M1").leave()
	w.pass(10 * time.Second)
	w.want(t, "alone", "g_a t[0 1 2 3]")
	w.kafkaMember("M1").start()
	w.pass(5 * time.Second)
	if got := w.refusals(); len(got) != 1 || !strings.Contains(got[0], `the group's gate "barrier" is off`) {
		t.Errorf("%q", got)
	}
}

// restart starts a member again, first closing the session of one that was rejected.
func (m *zkMember) restart() {
	if m.act == actIdle && m.session != 0 {
		m.quit(false)
	}
	m.start()
}

// randomStep applies one random event or fault.
func (w *mixedGroup) randomStep(rt *rapid.T) {
	zk := w.members[rapid.IntRange(0, len(w.members)-1).Draw(rt, "who")]
	m := w.kafkaMembers[rapid.IntRange(0, len(w.kafkaMembers)-1).Draw(rt, "whom")]
	idle := zk.act == actIdle || zk.act == actGone
	switch rapid.IntRange(0, 15).Draw(rt, "fate") {
	case 0, 1:
		if idle {
			zk.paused = false
			zk.restart()
		}
	case 2:
		if !idle {
			zk.quit(false)
		}
	case 3:
		if !idle && !zk.expired {
			zk.quit(true)
		}
	case 4:
		zk.paused = !zk.paused
	case 5, 6:
		if !m.up {
			m.start()
		}
	case 7:
		if m.up {
			m.leave()
		}
	case 8:
		if m.up {
			m.kill()
		}
	case 9:
		m.paused = !m.paused
	case 10:
		w.failover()
	case 11:
		if t, _ := w.s.View().Topic("t"); t.Partitions < 14 {
			w.topic("t", int(t.Partitions)+1)
		}
	case 12:
		w.lose = rapid.SampledFrom([]string{"applied", "dropped"}).Draw(rt, "outcome")
	default:
		w.pass(time.Duration(rapid.IntRange(1, 4000).Draw(rt, "ms")) * time.Millisecond)
	}
	w.run()
	w.out.Reset()
}

// Under random faults, no partition of a mixed group ever has two owners. Once the faults stop, all
// partitions are owned.
func TestMembersOfAllKinds(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newMixedGroup(t)
		w.topic("t", rapid.IntRange(1, 12).Draw(rt, "partitions"))
		w.topic("u", 3)
		dialect := rapid.SampledFrom([]state.Dialect{state.DialectJVM, state.DialectJVM, state.DialectKafkaNode}).Draw(rt, "dialect")
		assignor := predict.Range
		if dialect == state.DialectJVM {
			assignor = rapid.SampledFrom(predict.AnyAssignor.List()).Draw(rt, "strategy")
		}
		sharedTopics := rapid.SampledFrom([]string{"t:1", "t:1,u:1"}).Draw(rt, "topics of round-robin") // the same for all
		for i := range rapid.IntRange(1, 4).Draw(rt, "legacy") {
			topics := "t:1"
			if assignor != predict.Range {
				topics = sharedTopics
			}
			if dialect == state.DialectJVM && assignor == predict.Range {
				topics = rapid.SampledFrom([]string{"t:1", "t:2", "t:1,u:1", "~t|u"}).Draw(rt, "topics")
			}
			w.add(fmt.Sprintf("g_%c", 'a'+i), dialect, topics).assignor = assignor
		}
		eager := rapid.Bool().Draw(rt, "eager") // Kafka does not let both into one group
		for i := range rapid.IntRange(1, 4).Draw(rt, "modern") {
			m := w.consumer(fmt.Sprintf("M%d", i), rapid.SampledFrom([][]string{{"t"}, {"u"}, {"t", "u"}}).Draw(rt, "subscription")...)
			m.classic, m.eager = rapid.Bool().Draw(rt, "classic"), eager
		}
		for range rapid.IntRange(1, 60).Draw(rt, "steps") {
			w.randomStep(rt)
		}
		w.lose = ""
		for _, zk := range w.members {
			zk.paused = false
		}
		for _, m := range w.kafkaMembers { // some members stay down, and others must take over
			m.paused = false
			if !m.up && rapid.Bool().Draw(rt, "returns") {
				m.start()
			}
		}
		for range 180 {
			for _, zk := range w.members {
				if zk.act == actIdle {
					zk.restart()
				}
			}
			w.pass(time.Second)
			if !strings.Contains(w.assignments(), "nobody") && w.steady() {
				w.pass(3 * time.Second)
				if !strings.Contains(w.assignments(), "nobody") && w.steady() {
					return
				}
			}
			w.out.Reset()
		}
		rt.Fatalf("after three minutes: %s\n%s\n%s", w.assignments(), w.dump(), w.out.String())
	})
}

// For any assignor and subscriptions, the group converges after each change once all members poll,
// and no ZooKeeper-based consumer exhausts its retries.
func TestMixedConvergesAfterEachChange(t *testing.T) {
	subscriptions := [][]string{{"t"}, {"u"}, {"t", "u"}}
	rapid.Check(t, func(rt *rapid.T) {
		w := newMixedGroup(t)
		w.topic("t", rapid.IntRange(1, 8).Draw(rt, "t"))
		w.topic("u", rapid.IntRange(1, 8).Draw(rt, "u"))
		assignor := rapid.SampledFrom(predict.AnyAssignor.List()).Draw(rt, "strategy")
		for i := range 3 {
			topics := "t:1,u:1" // round-robin requires identical subscriptions
			if assignor == predict.Range {
				topics = rapid.SampledFrom([]string{"t:1,u:1", "t:2,u:1", "t:1", "u:1"}).Draw(rt, "old consumer reads")
			}
			m := w.add(fmt.Sprintf("g_%c", 'a'+i), state.DialectJVM, topics)
			m.assignor, m.act = assignor, actGone
		}
		for i := range 4 {
			m := w.consumer(fmt.Sprintf("M%d", i), rapid.SampledFrom(subscriptions).Draw(rt, "member reads")...)
			m.classic, m.maxPoll = rapid.Bool().Draw(rt, "classic"), 5*time.Minute
		}
		for range rapid.IntRange(2, 12).Draw(rt, "changes") {
			what, busy := "", w.kafkaMembers[rapid.IntRange(0, len(w.kafkaMembers)-1).Draw(rt, "who is busy")]
			busy.paused = rapid.IntRange(0, 3).Draw(rt, "is busy") == 0
			switch i := rapid.IntRange(0, len(w.members)+len(w.kafkaMembers)).Draw(rt, "who"); {
			case i == len(w.members)+len(w.kafkaMembers):
				grows, _ := w.s.View().Topic(rapid.SampledFrom([]string{"t", "u"}).Draw(rt, "topic"))
				what = grows.Name + " grows"
				w.topic(grows.Name, int(grows.Partitions)+1)
			case i < len(w.members):
				if m := w.members[i]; m.act == actGone {
					what = m.name + " (" + m.topics + ") joins"
					m.start()
				} else {
					what = m.name + " leaves"
					m.quit(false)
				}
			default:
				if m := w.kafkaMembers[i-len(w.members)]; m.up {
					what = m.name + " leaves"
					m.leave()
				} else {
					what = fmt.Sprintf("%s %v (classic %v) joins", m.name, m.topics, m.classic)
					m.start()
				}
			}
			if busy.paused && busy.up {
				what += " while " + busy.name + " is busy"
				w.pass(100 * time.Second)
			}
			busy.paused = false
			w.awaitStable(rt, what)
		}
	})
}

// awaitStable checks that the group converges soon and then stays stable.
func (w *mixedGroup) awaitStable(t interface{ Fatalf(string, ...any) }, what string) {
	const soon, stableFor = 9 * time.Second, 12 * time.Second // below and above zookeeper.CompleteWithin
	w.out.Reset()
	since := w.now
	for begun := w.now; w.now-since < stableFor; w.pass(500 * time.Millisecond) {
		l, ok := w.s.View().ZooKeeperGroup("g")
		claimed := !ok || l.Complete
		if !strings.Contains(w.assignments(), "nobody") && w.steady() && claimed {
			continue
		}
		since = w.now
		if since-begun > soon {
			t.Fatalf("%s, and after %s: %s\n%s\n%s", what, soon, w.assignments(), w.dump(), w.out.String())
		}
	}
	if len(w.gaveUp) > 0 {
		t.Fatalf("%s, and %v gave up\n%s", what, w.gaveUp, w.out.String())
	}
}

// dump formats the state for failure messages.
func (w *mixedGroup) dump() string {
	var b strings.Builder
	row, l := w.row(), (*state.ZooKeeperGroup)(nil)
	l, _ = w.s.View().ZooKeeperGroup("g")
	if row != nil {
		fmt.Fprintf(&b, "group: consumer %v, epoch %d\n", row.Consumer, row.Generation)
		for _, m := range row.Members {
			fmt.Fprintf(&b, "  %s %+v\n", m.ID, m.Consumer)
		}
	}
	if l != nil {
		fmt.Fprintf(&b, "generation %d complete %v withdrawn %v reserved %d strategy %d:", l.Number, l.Complete, l.Withdrawn, len(l.Reserved), l.Strategy)
		for _, m := range l.Members {
			fmt.Fprintf(&b, " %s", m.ID)
		}
	}
	plan := w.coordinator.mixed.plan("g")
	fmt.Fprintf(&b, "\nplan: %q %v placeholders %v now %+v next %+v\n", plan.obstacle, plan.assignors.List(), plan.placeholders, plan.published, plan.next)
	for _, zk := range w.members {
		fmt.Fprintf(&b, "%s act %d expired %v owned %v want %v\n", zk.name, zk.act, zk.expired, zk.owned, zk.want)
	}
	for _, m := range w.kafkaMembers {
		fmt.Fprintf(&b, "%s up %v id %s epoch %d joined %v owned %v assigned %v errors %v\n", m.name, m.up, m.id, m.epoch, m.joined, m.owned, m.assigned, m.errors)
	}
	fmt.Fprintf(&b, "%s\n", w.owners())
	return b.String()
}

// steady reports whether no member is joining or rebalancing.
func (w *mixedGroup) steady() bool {
	for _, zk := range w.members {
		if zk.act != actSteady && zk.act != actGone {
			return false
		}
	}
	for _, m := range w.kafkaMembers {
		if m.up && (m.epoch == 0 || m.classic && !m.joined) {
			return false
		}
	}
	return true
}

// A stale owner znode blocks the conversion of a classic group. The first consumer protocol member
// is rejected with a reason until the znode is deleted.
func TestUpgradeBesideAStaleOwner(t *testing.T) {
	w := newMixedGroup(t)
	w.unreadTopic("t", 2)
	for _, dir := range []string{"/consumers/g", "/consumers/g/ids", "/consumers/g/owners", "/consumers/g/owners/t"} {
		w.must(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: dir, Null: true}}})
	}
	w.must(&pb.Command{Origin: w.newSession(""), Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{Group: "g", Topic: "t", Name: "0", Data: []byte("M1-1"), Ephemeral: true}}}) // uses M1's member ID to satisfy checkOneOwner
	m1, m2 := w.consumer("M1", "t"), w.consumer("M2", "t")
	m1.classic = true
	m1.start()
	w.pass(5 * time.Second)
	before := w.index
	m2.start()
	w.pass(10 * time.Second)
	if entries := w.index - before; entries > 2 {
		t.Errorf("a rejected member caused %d metadata log entries in 10 s\n%s", entries, w.out.String())
	}
	if _, why := w.coordinator.migration.RefuseUpgrade(w.coordinator.Get("g")); m2.epoch != 0 || len(m2.errors) == 0 || !strings.Contains(why, "/consumers/g/owners/t/0") {
		t.Errorf("epoch %d, errors %v\n%s", m2.epoch, m2.errors, w.out.String())
	}
	w.must(&pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: "/consumers/g/owners/t/0", Version: -1}}})
	m2.start()
	w.pass(5 * time.Second)
	w.want(t, "the znode is gone", "M1 t[0]; M2 t[1]")
}

// The round-robin variants of 0.10.2 and 1.1.1 may differ only in claims of partitions that
// Kafka-protocol members own. Those claims are held, but still identify the variant.
func TestMixedLearnsRoundRobinFromHeldClaims(t *testing.T) {
	for _, assignor := range []predict.Assignor{predict.RoundRobin011, predict.RoundRobin10} {
		w := newMixedGroup(t)
		w.topic("t", 12)
		for _, name := range []string{"g_a", "g_b"} {
			m := w.add(name, state.DialectJVM, "t:1")
			m.assignor = assignor
			m.start()
		}
		w.pass(3 * time.Second)
		w.consumer("M1", "t").start()
		w.pass(500 * time.Millisecond)
		m2 := w.consumer("M2", "t")
		m2.classic = true
		m2.start()
		w.pass(6 * time.Second)
		if got := w.assignments(); strings.Contains(got, "nobody") || !w.steady() {
			t.Errorf("%s: after six seconds %s\n%s\n%s", assignor, got, w.dump(), w.out.String())
		}
	}
}

// A clean join or leave of any member leaves partitions unowned for about one heartbeat interval.
func TestMixedChangeCostsAboutASecond(t *testing.T) {
	w := newMixedGroup(t)
	w.topic("t", 12)
	w.add("g_a", state.DialectJVM, "t:1").start()
	w.consumer("M1", "t").start()
	w.pass(10 * time.Second)
	old, classic := w.add("g_b", state.DialectJVM, "t:1"), w.consumer("M3", "t")
	classic.classic = true
	for _, c := range []struct {
		name string
		do   func()
	}{
		{"a consumer protocol member joins", func() { w.consumer("M2", "t").start() }},
		{"a ZooKeeper-based member joins", func() { old.start() }},
		{"a classic member joins", func() { classic.start() }},
		{"a ZooKeeper-based member leaves", func() { old.quit(false) }},
		{"a consumer protocol member leaves", func() { w.kafkaMember("M2").leave() }},
	} {
		const step = 50 * time.Millisecond
		before, unread := w.assignments(), time.Duration(0)
		c.do()
		for range 10 * time.Second / step {
			if w.pass(step); strings.Contains(w.assignments(), "nobody") {
				unread += step
			}
		}
		if unread > 1500*time.Millisecond || w.assignments() == before || w.failures > 0 {
			t.Errorf("%s: partitions were unread for %v, %d attempts failed; from %s to %s", c.name, unread, w.failures, before, w.assignments())
		}
	}
}
