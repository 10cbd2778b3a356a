package coordinator

import (
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// commitAs returns the result of a commit by a Kafka-protocol member, for the partitions it owns.
func (w *mixedGroup) commitAs(m *kafkaMember) pb.Code {
	c := &pb.CommitOffsets{Group: "g", Member: m.id, Generation: m.epoch, From: pb.OffsetOrigin_ORIGIN_KAFKA}
	for tp := range m.owned {
		c.Items = append(c.Items, &pb.OffsetItem{Topic: tp.Topic, Partition: tp.Partition, Offset: 1})
	}
	return w.apply(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: c}}).Code
}

func TestCommitsSucceedWhileAGroupRevertsToClassic(t *testing.T) {
	for _, leavers := range [][]string{{"g_a"}, {"g_a", "g_b"}, {"M1", "M2"}} {
		w := newMixedGroup(t)
		w.topic("t", 12)
		for _, name := range leavers {
			if name[0] == 'M' {
				w.consumer(name, "t").start()
			} else {
				w.add(name, state.DialectJVM, "t:1").start()
			}
		}
		for _, name := range []string{"C1", "C2"} {
			w.pass(5 * time.Second)
			m := w.consumer(name, "t")
			m.classic, m.eager = true, true
			m.start()
		}
		w.pass(10 * time.Second)
		busy := w.kafkaMember("C2")
		busy.paused = true
		for _, name := range leavers {
			if name[0] == 'M' {
				w.kafkaMember(name).leave()
			} else {
				w.member(name).quit(false)
			}
			w.pass(3 * time.Second)
			if code := w.commitAs(busy); code != pb.Code_OK || len(busy.owned) == 0 {
				t.Errorf("%v: after %s left, a busy member owns %v and its commit returns %v", leavers, name, busy.owned, code)
			}
		}
		busy.paused = false
		w.pass(10 * time.Second)
		w.want(t, "assigned by their leader", "C1 t[0 2 4 6 8 10]; C2 t[1 3 5 7 9 11]")
	}
}

func TestUnrelatedApplicationsShareAGroupID(t *testing.T) {
	registrations := map[string]string{
		"JVM":       readsT,
		"pykafka":   "t",
		"lookahead": `{"version":1,"subscription":{"(?!u).*":1},"pattern":"white_list","timestamp":"1"}`,
	}
	for library, registration := range registrations {
		for _, classic := range []bool{true, false} {
			for _, oldFirst := range []bool{true, false} {
				t.Run(fmt.Sprintf("%s, classic %v, old first %v", library, classic, oldFirst), func(t *testing.T) {
					w := mixedGroupOf(newZKGroupAt(t, state.MinServedLevel))
					p := &zkScript{zkGroup: w.zkGroup, raw: map[string]int64{}}
					w.topic("t", 1)
					w.topic("u", 2)
					m := w.consumer("M", "u")
					m.classic = classic
					if !oldFirst {
						m.start()
						w.pass(3 * time.Second)
					}
					epoch := m.epoch
					p.execAll("session a", "register a as="+registration, "pass 1s", "claim a of=t/0")
					if oldFirst {
						m.start()
					}
					w.pass(3 * time.Second)
					w.want(t, "side by side", "M u[0 1]")
					if v := w.s.View(); !v.HasConsumers("g") || v.Holding("g", "t", 0).Owner == nil {
						t.Errorf("the old consumer is locked out: %q", w.refusals())
					}
					if w.row().Consumer == classic || !oldFirst && m.epoch != epoch {
						t.Errorf("the old consumer disturbed the new one\n%s", w.dump())
					}
					w.must(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g", Generation: -1,
						From: pb.OffsetOrigin_ORIGIN_ZNODE, Items: []*pb.OffsetItem{{Topic: "t", Offset: 9}}}}})

					rival := w.consumer("N", "t")
					rival.classic = classic
					rival.start()
					w.pass(3 * time.Second) // checks that t-0 keeps one owner
					if refused := len(w.refusals()) > 0; refused == (library == "JVM") || len(m.owned) != 2 {
						t.Errorf("after a member subscribed to the old consumer's topic: %s, refusals %q", w.assignments(), w.refusals())
					}
				})
			}
		}
	}
}

// An application starts its consumers in a loop, so each waits for the previous one's registration.
func TestJoinHoldsDoNotAddUp(t *testing.T) {
	p := newScript(t)
	p.topic("t", 40)
	begun := p.now
	for i := range 20 {
		m := p.add(fmt.Sprint("m", i), state.DialectJVM, "t:1")
		for m.start(); m.act != actSteady && p.now-begun < time.Minute; {
			p.pass(10 * time.Millisecond)
		}
	}
	if took := p.now - begun; took > 2*time.Second {
		t.Errorf("starting 20 consumers in turn took %v", took)
	}
	p.pass(15 * time.Second)
	before, _ := p.s.View().ZooKeeperGroup("g")
	for _, name := range "abcd" {
		p.execAll("start "+string(name), "pass 100ms")
	}
	p.pass(3 * time.Second)
	if after, _ := p.s.View().ZooKeeperGroup("g"); after.Number != before.Number+1 {
		t.Errorf("a later burst took %d generations", after.Number-before.Number)
	}
}

func TestConsumerWithALongBackoffIsNotExpired(t *testing.T) {
	p := twoJVMConsumers(t)
	p.execAll("session c", "register c", "pass 1s")
	p.execAll("claim g_a of=t/0")
	for attempt := range 4 {
		if p.execAll("claim g_b of=t/0", "pass 30s"); !p.lives("g_b") {
			t.Fatalf("the session was expired during the back-off after attempt %d", attempt+1)
		}
	}
	if p.pass(time.Minute); p.lives("g_b") {
		t.Error("the consumer has given up, but its session was not expired")
	}
}

func TestOffsetWithAZooKeeperCopyNeverExpires(t *testing.T) {
	s := newExpiryHarness(t)
	s.commit(commit{group: "dual", topic: "t", from: pb.OffsetOrigin_ORIGIN_ZNODE})
	s.must(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/dual/owners"}}})
	s.commit(commit{group: "dual", topic: "t"})
	s.commit(commit{group: "kafka", topic: "t"})
	s.pass(11 * hour)
	s.wantLeft("after the retention", "dual/t")
}

func TestKafkaNodeReconnectsWithoutARebalance(t *testing.T) {
	p := newScript(t)
	p.execAll("topic t partitions=2", "start a is=kafka-node", "start b is=kafka-node", "pass 5s")
	before := p.generationNumber()
	p.execAll("unregister b", "pass 1s")
	if p.generationNumber() != before {
		t.Fatal("the partitions of a member that may be reconnecting were reassigned within 1 s")
	}
	if p.pass(time.Second); p.generationNumber() == before {
		t.Error("a member that did not return is still published after 2 s")
	}
}

func TestRestoredTopicIsNotReplayed(t *testing.T) {
	p := newScript(t)
	p.unreadTopic("t", 1)
	p.unreadTopic("t1", 1)
	deleted, _ := p.s.View().Topic("t1")
	p.must(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t1", DefaultDelayMs: hour.Milliseconds()}}})
	p.execAll("start a reads=~t.*", "pass 1s", "commit k of=t/0 offset=7 by=g@10.0.0.1")
	p.must(&pb.Command{Body: &pb.Command_UndeleteTopic{UndeleteTopic: &pb.UndeleteTopic{TopicId: deleted.ID[:]}}})
	p.pass(2 * time.Second)
	p.wantOwners("after the restore", "t/0=a-0 t1/0=a-0")
	p.wantLeft("after the restore", "g/t")
}
