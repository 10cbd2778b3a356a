package coordinator

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/jvmconsumer"
)

const memberList = "/consumers/g/ids"

// The callbacks of a ConsumerRebalanceListener.
const beforeRelease, beforeStart = 0, 1

// listener is the rebalance listener of a simulated JVM consumer.
type listener struct {
	delay       [2]time.Duration // by callback
	throws      [2]bool
	needsTopics bool // beforeStart throws unless the assignment has each topic
	needsAll    bool // or each partition
}

var listeners = []listener{{}, {delay: [2]time.Duration{beforeRelease: 10 * time.Second}}, {delay: [2]time.Duration{beforeStart: 3 * time.Second}},
	{throws: [2]bool{beforeRelease: true}}, {throws: [2]bool{beforeStart: true}}, {needsTopics: true}}

// beginAttempt stops the fetchers, and does what the member's node does at that point.
func (m *zkMember) beginAttempt() {
	m.fetching = false
	m.rebalances++
	m.tracker.Listed("/brokers/ids")
	report := map[jvmconsumer.Request]*pb.ExplainSharedView{jvmconsumer.UseSharedView: {Group: "g", Nonconforming: m.name},
		jvmconsumer.WithdrawSharedView: {Group: "g", WithdrawnBy: m.name}}[m.tracker.Read(memberList+"/"+m.name, nil, false)]
	if report != nil {
		m.p.ask("node", core.Request{Command: &pb.Command{Body: &pb.Command_ExplainSharedView{ExplainSharedView: report}}})
	}
}

// storeProgress does what the member's node does in the background, and reports whether there was anything.
func (m *zkMember) storeProgress() bool {
	view, hasView := m.view().MemberView(m.observer())
	progress, observed := m.tracker.Progress()
	if !hasView || !observed || progress == view.Progress {
		return false
	}
	m.p.must(&pb.Command{Body: &pb.Command_ReportRebalance{ReportRebalance: &pb.ReportRebalance{Group: "g", Member: m.name, Progress: uint32(progress)}}})
	return true
}

func (m *zkMember) callListener(callback int, then func()) {
	m.resume = func() {
		if m.throws[callback] || callback == beforeStart && (m.needsTopics && m.missesTopic() || m.needsAll && m.missesPartition()) {
			m.failed()
		} else {
			then()
		}
	}
	m.act, m.until = actInListener, m.p.now+m.delay[callback]
	if m.delay[callback] == 0 {
		m.resume()
	}
}

func (m *zkMember) missesTopic() bool {
	return slices.ContainsFunc(m.shownTopics(), func(topic string) bool {
		n, _ := m.view().Node("/brokers/topics/"+topic, m.observer())
		return bytes.HasSuffix(n.Data, []byte("{}}"))
	})
}

func (m *zkMember) missesPartition() bool {
	return slices.ContainsFunc(m.shownTopics(), func(topic string) bool {
		n, _ := m.view().Node("/brokers/topics/"+topic, m.observer())
		t, _ := m.p.s.View().Topic(topic)
		return bytes.Count(n.Data, []byte("[")) < int(t.Partitions)
	})
}

// held reports whether the member's node still holds its read of the view.
func (m *zkMember) held() bool {
	view, ok := m.view().MemberView(m.observer())
	hold, held := m.tracker.Hold("/brokers/topics/t")
	if held && m.view().AwaitsGeneration(m.observer()) {
		return true
	}
	if !ok || !held {
		return false
	}
	m.until = min(m.until, m.p.now+hold.Limit(view))
	return m.p.now < m.until
}

func (m *zkMember) readTopics() {
	ownView := m.view().OmitsPartitions(m.observer())
	m.tracker.Read("/brokers/topics/t", nil, ownView) // ends the hold, also if it has no topic
	for _, topic := range m.shownTopics() {
		n, _ := m.view().Node("/brokers/topics/"+topic, m.observer())
		m.tracker.Read("/brokers/topics/"+topic, n.Data, ownView)
	}
}

func (m *zkMember) startFetchers() {
	m.act, m.fetching, m.started = actSteady, true, true
	if len(m.owned) > 0 {
		m.tracker.Listed("/brokers/ids")
	}
}

// unread counts the partitions that no ZooKeeper-based member fetches.
func (w viewGroup) unread() (n int) {
	w.s.View().Topics(func(t *state.Topic) bool { n += int(t.Partitions); return true })
	for _, m := range w.members {
		for _, tp := range m.owned {
			if _, exists := w.s.View().Topic(tp.Topic); exists && m.fetching {
				n--
			}
		}
	}
	return n
}

// rebalancesDuring returns how many attempts each member that was ever added makes in do.
func (w viewGroup) rebalancesDuring(do func()) (counts []int) {
	for _, m := range w.members {
		m.rebalances = 0
	}
	do()
	for _, m := range w.members {
		counts = append(counts, m.rebalances)
	}
	return counts
}

func (w viewGroup) deleteTopic(name string) {
	t, _ := w.s.View().Topic(name)
	w.must(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: name, TopicId: t.ID[:]}}})
}

// However slow the listeners are, each change costs their delay once.
func TestViewsSlowListeners(t *testing.T) {
	for _, callback := range []int{beforeRelease, beforeStart} {
		for _, delay := range []time.Duration{time.Second, 10 * time.Second, 90 * time.Second} {
			w := newViewGroup(t)
			w.topic("a", 12)
			w.join(4, "~a|b|c", predict.RoundRobin10)
			for _, m := range w.members {
				m.delay[callback] = delay
			}
			for i, change := range []func(){
				func() { w.unreadTopic("b", 5) },
				func() { w.unreadTopic("c", 12) }, // now the assignor matters
				func() { w.unreadTopic("a", 15) },
				func() {
					m := w.jvm("~a|b|c", predict.RoundRobin10)
					m.listener = w.members[0].listener
					m.start()
				},
				func() { w.members[0].quit(false) },
			} {
				counts := w.rebalancesDuring(func() {
					change()
					w.pass(delay + time.Second)
					if w.unread() > 0 {
						t.Errorf("callback %d takes %v, change %d: %d partitions are unread", callback, delay, i, w.unread())
					}
					w.pass(2 * delay)
				})
				if slices.Max(counts) > 1 {
					t.Errorf("callback %d takes %v, change %d: rebalances %v", callback, delay, i, counts)
				}
			}
		}
	}
}

// Members that start together with slow listeners each rebalance once. One that is slow between reading
// its view and claiming loses no attempt.
func TestViewsOverlappingStarts(t *testing.T) {
	w := newViewGroup(t)
	w.topic("t", 12)
	slow := w.jvm("t:1", predict.Range)
	slow.paused = true
	slow.start()
	slow.arm()
	slow.want, _ = slow.assignment()
	for range 3 {
		m := w.jvm("t:1", predict.Range)
		m.delay[beforeRelease] = 5 * time.Second
		m.start()
		w.pass(time.Second)
	}
	slow.paused = false
	slow.tracker.Read("/brokers/topics/t", nil, true)
	slow.readNext()
	w.pass(time.Minute)
	w.wantShares(3, 3, 3, 3)
	for _, m := range w.members[1:] {
		if m.rebalances != 1 || w.failures != 0 {
			t.Errorf("%s rebalanced %d times; %d failures", m.name, m.rebalances, w.failures)
		}
	}
}

// A member that gave up at any step rebalances at the next change, although that moves none of its
// partitions. A healthy member does not.
func TestViewsGiveAnotherChance(t *testing.T) {
	for name, outage := range map[string]func(w viewGroup, m *zkMember){
		"before the release": func(_ viewGroup, m *zkMember) { m.throws[beforeRelease] = true },
		"before the start":   func(_ viewGroup, m *zkMember) { m.throws[beforeStart] = true },
		"at both": func(w viewGroup, m *zkMember) {
			m.throws[beforeStart] = true
			w.pass(time.Second)
			m.throws[beforeRelease] = true
		},
	} {
		for _, fault := range []string{"none", "failover", "reconnect"} {
			for _, change := range []string{"join", "growth"} {
				w := newViewGroup(t)
				w.topic("t", 4)
				w.topic("u", 1)
				healthy, failing := w.join(1, "u:1", predict.Range), w.join(1, "t:1", predict.Range)
				other := w.join(1, "t:1", predict.Range)
				other.quit(false)
				outage(w, failing)
				w.pass(time.Minute)
				failing.listener = listener{}
				if failing.act != actGivenUp || w.unread() != 4 {
					t.Fatalf("%s: state %d, %d partitions are unread", name, failing.act, w.unread())
				}
				switch fault {
				case "failover":
					w.failover()
				case "reconnect":
					failing.tracker = jvmconsumer.Tracker{}
					failing.arm()
				}
				healthy.rebalances = 0
				if change == "join" {
					w.jvm("u:1", predict.Range).start()
				} else {
					w.unreadTopic("u", 2)
					healthy.rebalances-- // for its new partition
				}
				w.pass(time.Second)
				if w.unread() != 0 || healthy.rebalances != 0 {
					t.Errorf("%s, %s, %s: %d partitions are unread, %d needless rebalances", name, fault, change, w.unread(), healthy.rebalances)
				}
				w.wantMode(state.AssignByCoordinator, "")
			}
		}
	}
}

// A listener that fails because the view hides a topic gets the shared view in its second attempt. Other
// members without partitions keep their views.
func TestViewsFallBackForAListener(t *testing.T) {
	for _, topics := range []string{"small:1", "small:1,large:1"} {
		w := newViewGroup(t)
		w.topic("small", 2)
		w.topic("large", 9)
		w.join(3, topics, predict.Range)
		w.pass(5 * time.Second)
		w.wantMode(state.AssignByCoordinator, "")
		m := w.jvm(topics, predict.Range)
		m.needsTopics = true
		m.start()
		w.pass(10 * time.Second)
		w.failover()
		w.pass(time.Second)
		w.wantMode(state.AssignByClient, m.name+" failed to rebalance in a view of its own")
		if !m.fetching || w.failures != 1 {
			t.Errorf("%s: fetching %v, %d failures", topics, m.fetching, w.failures)
		}
		for _, m := range w.members { // the fallback outlives the whole group
			m.quit(false)
		}
		w.pass(6 * time.Second)
		w.failover()
		w.join(2, topics, predict.Range)
		w.wantMode(state.AssignByClient, "config unset group g legacy.fallback")
		w.configure(state.GroupConfigs, "g", "legacy.fallback", "")
		w.pass(6 * time.Second)
		w.wantMode(state.AssignByCoordinator, "")
	}
}

// Old round-robin assignors need a member with a topic, so a filter without one gets the shared view.
func TestViewsFallBackForAnEmptyFilter(t *testing.T) {
	w := newViewGroup(t)
	w.topic("t", 4)
	w.join(1, "t:1", predict.Range)
	m := w.join(1, "~later", predict.Range)
	w.wantMode(state.AssignByClient, m.name+" matches no topic")
	w.unreadTopic("later", 3)
	w.pass(time.Second)
	w.wantMode(state.AssignByCoordinator, "")
	w.wantShares(4, 3)
}

// A topic that a member names and may not read is not in its view, so the group converges.
func TestViewsOmitForbiddenTopics(t *testing.T) {
	w := newViewGroup(t)
	w.principal = "User:reader"
	w.coordinator.Config.Reads = func(*state.View, acl.Client) func(string) bool {
		return func(topic string) bool { return topic != "forbidden" }
	}
	w.topic("t", 4)
	w.topic("forbidden", 4)
	w.join(2, "t:1,forbidden:1", predict.Range)
	w.wantMode(state.AssignByCoordinator, "")
	w.wantShares(2, 2)
}

// Range keeps equal partition numbers together, whatever the number of streams for each topic.
func TestViewsKeepPartitionNumbersTogether(t *testing.T) {
	w := newViewGroup(t)
	w.topic("a", 8)
	w.topic("b", 8)
	w.join(4, "a:1,b:2", predict.Range)
	w.members[0].quit(false)
	w.join(1, "a:1,b:2", predict.Range)
	w.wantMode(state.AssignByCoordinator, "")
	for n := range int32(8) {
		if owner := w.s.View().Holding("g", "a", n).Consumer; owner == "" || owner != w.s.View().Holding("g", "b", n).Consumer {
			t.Fatal(w.assignments())
		}
	}
}

// The deletion of a topic interrupts no member that names it. When the topic returns, the group starts at
// offset 0, whatever the members have committed from the deleted one.
func TestViewsRecreatedTopic(t *testing.T) {
	for _, topics := range []string{"t:1,u:1", "~t|u"} {
		for _, commitAt := range []string{"never", "absent", "recreated"} {
			w := newViewGroup(t)
			w.unreadTopic("t", 4)
			w.unreadTopic("u", 3)
			m := w.join(2, topics, predict.Range)
			stale := m.owned[0]
			commit := func() {
				dir := "/consumers/g/offsets/" + stale.Topic
				w.apply(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: dir, Null: true}}})
				w.must(&pb.Command{Origin: m.origin(), Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g", Generation: -1, By: state.ClientKey(m.name),
					From: pb.OffsetOrigin_ORIGIN_ZNODE, Items: []*pb.OffsetItem{{Topic: stale.Topic, Partition: stale.Partition, Offset: 46, RetentionMs: -1}}}}})
			}
			commit()
			counts := w.rebalancesDuring(func() {
				if w.deleteTopic("t"); commitAt == "absent" {
					commit()
				}
				w.pass(3 * time.Second)
			})
			static := !strings.HasPrefix(topics, "~")
			if static && slices.Max(counts) > 0 {
				t.Errorf("the deletion caused rebalances: %v", counts)
			}
			counts = w.rebalancesDuring(func() {
				if w.unreadTopic("t", 4); commitAt == "recreated" && static {
					commit()
				}
				w.pass(3 * time.Second)
			})
			what := fmt.Sprint(topics, ", ", commitAt)
			if slices.Max(counts) != 1 || w.unread() > 0 {
				t.Errorf("%s: rebalances %v, %d partitions are unread", what, counts, w.unread())
			}
			for n := range int32(4) {
				if o, ok := w.s.View().Offset("g", "t", n); !ok || o.Offset != 0 {
					t.Errorf("%s: partition %d starts at %+v", what, n, o)
				}
			}
		}
	}
}

// committer returns a function that commits t-0 for m, through the Kafka API or the znode, and returns
// the stored offset.
func (w viewGroup) committer(m *zkMember, origin pb.OffsetOrigin) func(int64) id.Offset {
	return func(offset int64) id.Offset {
		write := &pb.Command{Origin: m.origin(), Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: "/consumers/g/offsets/t/0",
			Data: fmt.Append(nil, offset), Version: -1}}}
		if _, exists := w.s.View().Offset("g", "t", 0); !exists || origin == pb.OffsetOrigin_ORIGIN_KAFKA {
			write = &pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g", Generation: -1, By: "g@10.0.0.1",
				From: pb.OffsetOrigin_ORIGIN_KAFKA, Items: []*pb.OffsetItem{{Topic: "t", Offset: offset, RetentionMs: -1}}}}}
		}
		w.must(write)
		o, _ := w.s.View().Offset("g", "t", 0)
		return o.Offset
	}
}

// A commit for the deleted topic that a consumer repeats after its release does not move the start of the
// new one. Commits count again once the partition is claimed.
func TestViewsDropCommitsOfADeletedTopic(t *testing.T) {
	for _, origin := range []pb.OffsetOrigin{pb.OffsetOrigin_ORIGIN_KAFKA, pb.OffsetOrigin_ORIGIN_ZNODE} {
		w := newViewGroup(t)
		w.unreadTopic("t", 1)
		m := w.join(1, "t:1", predict.Range)
		commit := w.committer(m, origin)
		commit(46)
		w.deleteTopic("t")
		w.unreadTopic("t", 1)
		m.release(slices.Clone(m.owned))
		if got := commit(46); got != 0 {
			t.Errorf("%v: the new topic starts at %d", origin, got)
		}
		if w.run(); commit(3) != 3 {
			t.Errorf("%v: the owner's commit was dropped", origin)
		}
	}
}

// In an upgraded cluster, `group explain` recommends server-side assignment for groups of two or more JVM
// consumers.
func TestViewsAreRecommended(t *testing.T) {
	w := newViewGroup(t)
	w.configure("brokers", state.AllBrokers, state.ClusterLegacyAssignment, "")
	w.topic("t", 4)
	want := func(advice bool) {
		t.Helper()
		if _, why := w.s.View().AssignedBy("g"); strings.Contains(why, "would benefit") != advice {
			t.Error(why)
		}
	}
	w.join(1, "t:1", predict.Range)
	want(false)
	w.join(1, "t:1", predict.Range)
	want(true)
	w.configure(state.GroupConfigs, "g", state.LegacyAssignment, state.AssignByClient)
	want(false)
	w.configure(state.GroupConfigs, "g", state.LegacyAssignment, "")
	w.add("g_node", state.DialectKafkaNode, "t:1").start()
	w.pass(3 * time.Second)
	want(false)
}

// With the shared view, offset 0 is committed while the deleted topic's owner still has its claim. Neither
// its commits nor those that it repeats after the release move the start of the new topic.
func TestSharedViewDropsCommitsOfADeletedTopic(t *testing.T) {
	for _, level := range []uint32{state.MinServedLevel, state.MaxLevel} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) { testSharedViewDropsCommits(t, level) })
	}
}

func testSharedViewDropsCommits(t *testing.T, level uint32) {
	for _, origin := range []pb.OffsetOrigin{pb.OffsetOrigin_ORIGIN_KAFKA, pb.OffsetOrigin_ORIGIN_ZNODE} {
		w := newViewGroupAt(t, level)
		w.configure(state.GroupConfigs, "g", state.LegacyAssignment, state.AssignByClient)
		w.unreadTopic("t", 1)
		m := w.join(1, "t:1", predict.Range)
		commit := w.committer(m, origin)
		commit(46)
		w.deleteTopic("t")
		w.unreadTopic("t", 1)
		if got := commit(2); got != 0 {
			t.Errorf("%v: before the release, the new topic starts at %d", origin, got)
		}
		m.release(slices.Clone(m.owned))
		if got := commit(46); got != 0 {
			t.Errorf("%v: after the release, the new topic starts at %d", origin, got)
		}
		if w.pass(3 * time.Second); commit(3) != 3 {
			t.Errorf("%v: the owner's commit was dropped", origin)
		}
	}
}
