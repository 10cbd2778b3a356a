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
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/jvmconsumer"
)

// readers maps each partition to the member of either kind that owns it.
func (w viewGroup) readers() map[id.TopicPartition]string {
	readers := map[id.TopicPartition]string{}
	for _, m := range w.members {
		for _, tp := range m.owned {
			readers[tp] = m.name
		}
	}
	for _, m := range w.kafkaMembers {
		for tp := range m.owned {
			readers[tp] = m.name
		}
	}
	return readers
}

// joinClassic starts a classic member with the range assignor, and lets the group settle.
func (w viewGroup) joinClassic(topics ...string) *kafkaMember {
	m := w.consumer(fmt.Sprint("M", len(w.kafkaMembers)), topics...)
	m.classic, m.eager = true, true
	m.start()
	w.pass(15 * time.Second)
	return m
}

// A range group keeps equal partition numbers together at every step of a move. A round-robin group does
// not change for a range member, and says so.
func TestMixedGroupsKeepRangesPromise(t *testing.T) {
	for _, mode := range []string{state.AssignAuto, state.AssignByClient} {
		for _, assignor := range []predict.Assignor{predict.Range, predict.RoundRobin10} {
			w := newViewGroup(t)
			w.configure(state.GroupConfigs, "g", state.LegacyAssignment, mode)
			w.topic("a", 11)
			w.topic("b", 11)
			w.join(4, "a:1,b:1", assignor)
			for _, old := range w.members[:3] {
				old.quit(false)
				w.joinClassic("a", "b")
				readers, split := w.readers(), false
				for tp, reader := range readers {
					promised := assignor == predict.Range || w.kafkaMember(reader) != nil
					for _, tp.Topic = range []string{"a", "b"} {
						split = split || promised && readers[tp] != reader
					}
				}
				overruled := assignor != predict.Range
				if warnings := w.s.View().UnhonoredAssignors("g"); len(readers) != 22 || split != overruled || split != (len(warnings) > 0) {
					t.Errorf("%s, %v: %s; warnings %q", mode, assignor, w.assignments(), warnings)
				}
			}
		}
	}
}

// With member views, each topic's shares follow the streams, whichever kind of member leaves. A new coordinator
// moves nothing.
func TestLeaveKeepsSharesEven(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newViewGroup(t)
		w.check = nil
		for _, topic := range []string{"a", "b", "c"} {
			w.topic(topic, rapid.IntRange(1, 9).Draw(rt, "partitions"))
		}
		w.configure(state.GroupConfigs, "g", state.LegacyAssignor, rapid.SampledFrom([]string{"range", "roundrobin"}).Draw(rt, "assignor"))
		var leaves []func()
		streams := map[string]string{} // by member
		for range rapid.IntRange(2, 5).Draw(rt, "old members") {
			topics := rapid.SampledFrom([]string{"a:1,b:1,c:1", "a:2,b:2,c:2"}).Draw(rt, "streams")
			m := w.join(1, topics, predict.Range)
			streams[m.name] = topics
			leaves = append(leaves, func() { m.quit(false) })
		}
		for range rapid.IntRange(0, 3).Draw(rt, "modern members") {
			m := w.consumer(fmt.Sprint("M", len(leaves)), "a", "b", "c")
			m.classic = rapid.Bool().Draw(rt, "classic")
			m.eager = m.classic // and so range
			leaves = append(leaves, m.start().leave)
			w.pass(5 * time.Second)
		}
		all := len(w.readers())
		leaves[rapid.IntRange(0, len(leaves)-1).Draw(rt, "leaver")]()
		w.pass(10 * time.Second)
		before := w.readers()
		w.failover()
		w.pass(5 * time.Second)
		if len(before) != all || !maps.Equal(w.readers(), before) {
			rt.Fatalf("%d partitions had the readers %v before the failover: %s", all, before, w.assignments())
		}
		shares := map[[2]string]int{}
		for tp, reader := range before {
			shares[[2]string{reader, tp.Topic}]++
		}
		for a := range streams {
			for b := range streams {
				isComparable := streams[a] == streams[b] && w.member(b).act != actGone
				for _, topic := range []string{"a", "b", "c"} {
					if isComparable && shares[[2]string{a, topic}] > shares[[2]string{b, topic}]+1 {
						rt.Fatalf("the shares of topic %s are uneven: %s", topic, w.assignments())
					}
				}
			}
		}
	})
}

// A starting member needs one rebalance if the holders of its share release within StartHold of each other.
func TestStartingMemberGetsItsWholeShare(t *testing.T) {
	for name, slowDown := range map[string]func(viewGroup){
		"unequal listeners": func(w viewGroup) {
			w.join(2, "t:1", predict.Range)
			w.members[0].delay[beforeRelease], w.members[1].delay[beforeRelease] = time.Second/2, 7*time.Second
		},
		"slow listeners": func(w viewGroup) {
			w.join(2, "t:1", predict.Range)
			w.members[0].delay[beforeRelease], w.members[1].delay[beforeRelease] = 30*time.Second, 35*time.Second
		},
		"a busy KafkaConsumer": func(w viewGroup) {
			w.joinClassic("t").paused = true
		},
		"only KafkaConsumers": func(w viewGroup) {
			w.joinClassic("t")
			w.joinClassic("t")
		},
	} {
		w := newViewGroup(t)
		w.topic("t", 12)
		slowDown(w)
		m := w.jvm("t:1", predict.Range)
		m.start()
		w.pass(30 * time.Second)
		for _, busy := range w.kafkaMembers {
			busy.paused = false
			if len(w.readers()) != 12 {
				t.Errorf("%s: partitions are unread during the wait: %s", name, w.assignments())
			}
		}
		w.pass(10 * time.Second)
		if len(m.owned) != 12/(len(w.members)+len(w.kafkaMembers)) || m.rebalances != 1 {
			t.Errorf("%s: %d partitions after %d rebalances", name, len(m.owned), m.rebalances)
		}
	}
}

// A partition without a committed offset starts at the log end, so it must not arrive after the member has started.
func TestStartingMemberWaitsForPartitionsWithoutOffsets(t *testing.T) {
	const none = -2
	for name, tc := range map[string]struct {
		fast, slow int64 // the offsets of each holder's partitions
		waits      bool
	}{
		"nobody has committed":          {fast: none, slow: none, waits: true},
		"only the fast holder":          {fast: 5, slow: none, waits: true},
		"the slow holder's were erased": {fast: 5, slow: -1, waits: true},
		"only the slow holder":          {fast: none, slow: 0},
		"both":                          {fast: 5, slow: 5},
	} {
		w := newViewGroup(t)
		w.unreadTopic("t", 12)
		slow := w.join(2, "t:1", predict.Range)
		for i, offset := range []int64{tc.fast, tc.slow} {
			commit := &pb.CommitOffsets{Group: "g", Generation: -1, From: pb.OffsetOrigin_ORIGIN_ZNODE}
			for _, tp := range w.members[i].owned {
				commit.Items = append(commit.Items, &pb.OffsetItem{Topic: tp.Topic, Partition: tp.Partition, Offset: offset})
			}
			if offset != none {
				w.must(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: commit}})
			}
		}
		slow.delay[beforeRelease] = time.Minute
		m := w.join(1, "t:1", predict.Range)
		w.pass(50 * time.Second)
		if m.started == tc.waits {
			t.Errorf("%s: started %v: %s", name, m.started, w.assignments())
		}
		w.pass(10 * time.Second)
		w.wantShares(4, 4, 4)
	}
}

func TestStartDoesNotWaitForAFailingMember(t *testing.T) {
	w := newViewGroup(t)
	w.topic("t", 12)
	w.join(2, "t:1", predict.Range).throws[beforeRelease] = true
	m := w.jvm("t:1", predict.Range)
	m.start()
	w.pass(5 * time.Second)
	if len(m.owned) != 2 {
		t.Error(w.assignments())
	}
}

func TestBusyMemberDoesNotBlockATakeover(t *testing.T) {
	for _, then := range []string{"polls", "leaves"} {
		w := newViewGroup(t)
		w.configure(state.GroupConfigs, "g", state.LegacyAssignment, state.AssignByClient)
		w.topic("t", 12)
		stays := w.join(2, "t:1", predict.RoundRobin10)
		busy := w.joinClassic("t")
		busy.paused = true
		w.members[0].quit(false)
		w.pass(7 * time.Second)
		w.wantShares(0, 8)
		stays.rebalances = 0
		w.failover()
		w.pass(20 * time.Second)
		want := 6
		busy.paused = false
		if then == "leaves" {
			busy.leave()
			want = 12
		}
		w.pass(10 * time.Second)
		if w.wantShares(0, want); len(w.readers()) != 12 || stays.rebalances != 1 || w.failures != 0 {
			t.Errorf("the busy member %s: %d rebalances, %d failures: %s", then, stays.rebalances, w.failures, w.assignments())
		}
	}
}

// A listener that throws in an interim generation gets all partitions before its attempts run out.
func TestInterimGenerationEndsForAListener(t *testing.T) {
	for _, streams := range []string{"t:1", "t:3"} {
		w := newViewGroup(t)
		w.configure(state.GroupConfigs, "g", state.LegacyAssignment, state.AssignByClient)
		w.topic("t", 24)
		leaves, stays := w.join(1, streams, predict.RoundRobin10), w.join(1, "t:1", predict.RoundRobin10)
		busy := w.joinClassic("t")
		busy.paused, stays.needsAll = true, true
		share := len(stays.owned)
		leaves.quit(false)
		w.pass(15 * time.Second)
		if !stays.fetching || len(stays.owned) < share || w.failures != 2 {
			t.Errorf("%s: fetching %v after %d failures: %s", streams, stays.fetching, w.failures, w.assignments())
		}
		w.failover()
		busy.paused = false
		w.pass(15 * time.Second)
		if w.wantShares(0, 12); len(w.readers()) != 24 || w.failures != 2 {
			t.Errorf("%s: %d failures: %s", streams, w.failures, w.assignments())
		}
	}
}

// After a topic has grown, the member list from before the interim generation would give the consumer
// partitions that the busy member holds.
func TestInterimGenerationOfAGrownTopicEndsForAListener(t *testing.T) {
	for _, assignor := range []predict.Assignor{predict.Range, predict.RoundRobin10} {
		w := newViewGroup(t)
		w.configure(state.GroupConfigs, "g", state.LegacyAssignment, state.AssignByClient)
		w.topic("t", 4)
		consumer := w.join(1, "t:1", assignor)
		busy := w.joinClassic("t")
		busy.paused = true
		consumer.needsAll = true
		w.topic("t", 8)
		w.pass(30 * time.Second)
		if !consumer.fetching || len(w.gaveUp) > 0 || len(consumer.owned) == 0 {
			t.Errorf("%v: %v gave up after %d failures: %s", assignor, w.gaveUp, w.failures, w.assignments())
		}
		busy.paused = false
		w.pass(15 * time.Second)
		if len(w.readers()) != 8 || len(consumer.owned) != 4 {
			t.Errorf("%v: after the wait: %s", assignor, w.assignments())
		}
	}
}

// An outage that ends after two attempts looks like a listener that needs the shared view. The member
// still reads from its third attempt, as on Kafka, and the remedy interrupts nobody.
func TestNeedlessFallbackLeavesNothingUnread(t *testing.T) {
	w := newViewGroup(t)
	w.topic("t", 12)
	m := w.join(3, "t:1", predict.Range)
	m.throws[beforeStart] = true
	w.members[0].quit(false)
	w.pass(3 * time.Second)
	m.listener = listener{}
	if w.pass(1100 * time.Millisecond); w.unread() > 0 || w.failures != 2 {
		t.Errorf("%d failures: %s", w.failures, w.assignments())
	}
	w.pass(10 * time.Second)
	w.wantMode(state.AssignByClient, "config unset group g legacy.fallback")
	counts := w.rebalancesDuring(func() {
		w.configure(state.GroupConfigs, "g", "legacy.fallback", "")
		w.pass(10 * time.Second)
	})
	if w.wantMode(state.AssignByCoordinator, ""); slices.Max(counts) > 0 || w.unread() > 0 {
		t.Errorf("rebalances %v: %s", counts, w.assignments())
	}
}

// Each assignor that is not honored is named once, for as long as the coordinator assigns.
func TestUnhonoredAssignorsAreNamed(t *testing.T) {
	for assignor, want := range map[string]int{"by-rack": 1, "roundrobin": 0, "range": 0} {
		w := newViewGroup(t)
		w.topic("t", 6)
		old := w.join(1, "t:1", predict.Range)
		for _, name := range []string{"M0", "M1"} {
			m := w.consumer(name, "t")
			m.classic, m.eager, m.assignor = true, true, assignor
			m.start()
			w.pass(15 * time.Second)
		}
		warnings := w.s.View().UnhonoredAssignors("g")
		if len(warnings) != want || want > 0 && !(strings.Contains(warnings[0], `"by-rack"`) && strings.Contains(warnings[0], "cannot run it, and uses uniform")) {
			t.Errorf("%s: %q", assignor, warnings)
		}
		old.quit(false)
		w.pass(15 * time.Second)
		if warnings := w.s.View().UnhonoredAssignors("g"); len(warnings) > 0 {
			t.Errorf("%s, with only classic members: %q", assignor, warnings)
		}
	}
}

// After a restart of their node, only the member that had given up rebalances at the next join, although
// both have listed the brokers to find their offset coordinator.
func TestProgressOutlivesTheConnection(t *testing.T) {
	w := newViewGroup(t)
	w.topic("t", 2)
	failing := w.join(1, "t:1", predict.Range)
	failing.throws[beforeStart] = true
	w.join(1, "t:1", predict.Range)
	w.pass(time.Minute)
	failing.listener = listener{}
	w.failover()
	for _, m := range w.members {
		m.tracker = jvmconsumer.Tracker{}
		m.arm()
		m.tracker.Listed("/brokers/ids")
	}
	w.pass(time.Second)
	w.wantMode(state.AssignByCoordinator, failing.name+" has not finished")
	if counts := w.rebalancesDuring(func() { w.join(1, "t:1", predict.Range) }); !slices.Equal(counts, []int{1, 0, 1}) || w.unread() > 0 {
		t.Errorf("rebalances %v, %d partitions are unread", counts, w.unread())
	}
}

// An offset 0 that a tool wrote is no sign of a recreated topic.
func TestCommitAfterAToolsZeroIsStored(t *testing.T) {
	w := newViewGroup(t)
	w.unreadTopic("t", 1)
	w.unreadTopic("u", 1)
	m := w.join(1, "~u", predict.Range)
	for _, path := range []string{"/consumers/g/offsets/t", "/consumers/g/offsets/t/0"} {
		w.must(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Data: []byte("0")}}})
	}
	if got := w.committer(m, pb.OffsetOrigin_ORIGIN_KAFKA)(7); got != 7 {
		t.Errorf("the offset is %d", got)
	}
}

func TestRecreationOutlivesTheCoordinator(t *testing.T) {
	for _, end := range []string{"claim", "session"} {
		w := newViewGroup(t)
		w.unreadTopic("t", 1)
		m := w.join(1, "t:1", predict.Range)
		commit := w.committer(m, pb.OffsetOrigin_ORIGIN_KAFKA)
		commit(46)
		m.paused = true
		w.deleteTopic("t")
		w.failover()
		w.unreadTopic("t", 1)
		w.failover()
		if first, second := commit(46), commit(47); first != 0 || second != 0 || len(w.s.View().RecreatedPartitions("g")) != 1 {
			t.Errorf("offsets %d and %d; marked: %v", first, second, w.s.View().RecreatedPartitions("g"))
		}
		m.paused = false
		if end == "session" {
			m.quit(false)
		}
		if w.pass(time.Second); commit(3) != 3 || len(w.s.View().RecreatedPartitions("g")) != 0 {
			t.Errorf("the mark outlived the %s", end)
		}
	}
}

// A 0.8.1 consumer reads its view before it releases. If the view lacked the recreated partition until
// then, the consumer would rebalance twice, and repeat its uncommitted records twice.
func TestRecreatedPartitionReturnsToItsOwnerAtOnce(t *testing.T) {
	w := newViewGroup(t)
	w.unreadTopic("t", 1)
	m := w.join(1, "t:1", predict.Range)
	commit := w.committer(m, pb.OffsetOrigin_ORIGIN_KAFKA)
	commit(46)
	m.paused = true
	w.deleteTopic("t")
	w.pass(time.Second)
	w.unreadTopic("t", 1)
	w.pass(time.Second)

	row, _ := w.s.View().ZooKeeperGroup("g")
	topic, _ := w.s.View().Topic("t")
	if !row.MemberViewOf(m.name).Assigned.Has(state.TopicIDPartition{Topic: topic.ID}) {
		t.Error("the partition is not in the view before its release")
	}
	commit(47)
	m.paused = false
	w.pass(time.Second)
	start, _ := w.s.View().Offset("g", "t", 0)
	if start.Offset != 0 || w.unread() > 0 {
		t.Errorf("the new topic starts at %d, and %d partitions are unread", start.Offset, w.unread())
	}
}
