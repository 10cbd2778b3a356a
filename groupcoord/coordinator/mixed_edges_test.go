package coordinator

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Edge cases of mixed groups. w.add creates a ZooKeeper-based consumer ("t:1": topic t, one
// thread), and w.consumer a Kafka-protocol member. w.pass simulates time, and w.want checks all
// assignments.

// checkDisjoint fails if a Kafka-protocol member owns a partition that the published generation
// assigns to a ZooKeeper-based consumer.
func (w *mixedGroup) checkDisjoint() {
	w.checkOneOwner()
	shown, _ := w.s.View().ZooKeeperGroup("g")
	for _, old := range w.members {
		if shown.Shows(old.name) == nil {
			continue
		}
		want, _ := old.assignment()
		for _, m := range w.kafkaMembers {
			for _, tp := range want {
				if m.owned[tp] {
					w.t.Fatalf("at %s %s-%d is %s's, and %s is about to claim it\n%s", w.now, tp.Topic, tp.Partition, m.name, old.name, w.out.String())
				}
			}
		}
	}
}

// Kafka-protocol members get no partition that a ZooKeeper-based consumer has yet to claim.
func TestKafkaMembersAvoidPendingClaims(t *testing.T) {
	w := newMixedGroup(t)
	w.check = w.checkDisjoint
	w.topic("t", 12)
	a := w.add("g_a", state.DialectJVM, "t:1")
	a.start()
	a.paused = true // it never claims
	w.pass(time.Second)
	w.consumer("M1", "t").start()
	w.pass(time.Second)
	w.want(t, "before a placeholder is published", "M1; g_a; nobody t[0 1 2 3 4 5 6 7 8 9 10 11]")
	a.paused = false
	w.pass(15 * time.Second)
	w.want(t, "shared", "M1 t[6 7 8 9 10 11]; g_a t[0 1 2 3 4 5]")
	w.add("g_b", state.DialectJVM, "t:1").start()
	w.pass(10 * time.Second)
	w.want(t, "shared by three", "M1 t[8 9 10 11]; g_a t[0 1 2 3]; g_b t[4 5 6 7]")
	if w.failures > 0 {
		t.Errorf("%d claims were refused", w.failures)
	}
}

// newStalledKafkaMember returns a group whose only member owns all partitions and has stopped polling.
func newStalledKafkaMember(t *testing.T) *mixedGroup {
	t.Helper()
	w := newMixedGroup(t)
	w.topic("t", 4)
	m := w.consumer("M1", "t")
	m.start()
	w.pass(3 * time.Second)
	w.want(t, "alone", "M1 t[0 1 2 3]")
	m.paused = true
	return w
}

// generationNumber returns the published generation, or 0.
func (p *zkGroup) generationNumber() int32 {
	g, _ := p.s.View().ZooKeeperGroup("g")
	return g.Generation()
}

// awaitPublication runs until the next generation is published, and returns the time.
func (w *mixedGroup) awaitPublication(t *testing.T, limit time.Duration) time.Duration {
	t.Helper()
	before, begun := w.generationNumber(), w.now
	for w.generationNumber() == before {
		if w.now-begun > limit {
			t.Fatalf("no generation within %v", limit)
		}
		w.pass(10 * time.Millisecond)
	}
	return w.now
}

// noInterim is the ID of a consumer that gets no interim generation, because it lacks the JVM consumer's prefix.
const noInterim = "x"

// A generation waits for Kafka-protocol members to revoke, up to their rebalance or session timeout.
func TestMixedGenerationWaitsForMembers(t *testing.T) {
	for dead, limit := range map[bool]time.Duration{false: time.Minute, true: 45 * time.Second} {
		w := newStalledKafkaMember(t)
		if dead {
			w.kafkaMember("M1").kill()
		}
		begun := w.now
		w.add(noInterim, state.DialectJVM, "t:1").start()
		if waited := w.awaitPublication(t, 2*time.Minute) - begun; waited < limit-time.Second || waited > limit+2*time.Second {
			t.Errorf("a join was held for %v, want %v", waited, limit)
		}
	}
}

// The generation is still published if the joining client disconnects but keeps its session.
func TestMixedGenerationComesWithoutAJoin(t *testing.T) {
	w := newStalledKafkaMember(t)
	begun := w.now
	a := w.add(noInterim, state.DialectJVM, "t:1")
	a.start()
	w.pass(time.Second)
	a.paused = true
	w.disconnect(a)
	w.cancelGone()
	if waited := w.awaitPublication(t, 2*time.Minute) - begun; waited < time.Minute || waited > time.Minute+2*time.Second {
		t.Errorf("a generation came after %v, want a minute", waited)
	}
}

// A join's time limit includes the time it was held by earlier coordinators.
func TestJoinLimitSpansCoordinators(t *testing.T) {
	w := newMixedGroup(t)
	w.topic("t", 4)
	a := w.add("g_a", state.DialectJVM, "t:1")
	a.start()
	a.paused = true // it never claims
	w.pass(time.Second)
	begun := w.now
	b := w.add("g_b", state.DialectJVM, "t:1")
	b.waited = time.Second
	b.start()
	if waited := w.awaitPublication(t, time.Minute) - begun + b.waited; waited < 1500*time.Millisecond || waited > 1600*time.Millisecond {
		t.Errorf("a join was held for %v, want a quarter of its session timeout", waited)
	}
}

// A ZooKeeper-based consumer that leaves before its first generation returns its share to the others.
func TestMixedReplansWhenTheLastOneLeavesUnseen(t *testing.T) {
	w := newMixedGroup(t)
	w.topic("t", 4)
	w.consumer("M1", "t").start()
	w.pass(3 * time.Second)
	a := w.add("g_a", state.DialectJVM, "t:1")
	a.start()
	w.pass(200 * time.Millisecond)
	if w.generationNumber() != 0 {
		t.Fatal("a generation was already published")
	}
	a.quit(false)
	w.pass(10 * time.Second)
	w.want(t, "alone again", "M1 t[0 1 2 3]")
}

func TestKafkaMemberTakesOverFromAnExpiredConsumer(t *testing.T) {
	w := newMixedGroup(t)
	w.topic("t", 4)
	w.add("g_a", state.DialectJVM, "t:1").start()
	w.consumer("M1", "t").start()
	w.pass(10 * time.Second)
	w.want(t, "shared", "M1 t[2 3]; g_a t[0 1]")
	crash(w.zkGroup, "g_a")
	w.pass(2 * time.Second)
	w.want(t, "alone", "M1 t[0 1 2 3]")
}

// Adding partitions redistributes a topic between both kinds of members.
func TestLayoutFollowsTopics(t *testing.T) {
	w := newMixedGroup(t)
	w.topic("t", 4)
	w.add("g_a", state.DialectJVM, "t:1").start()
	w.consumer("M1", "t").start()
	w.pass(10 * time.Second)
	w.want(t, "shared", "M1 t[2 3]; g_a t[0 1]")
	w.topic("t", 6)
	w.pass(10 * time.Second)
	w.want(t, "grown", "M1 t[3 4 5]; g_a t[0 1 2]")
}

// A ZooKeeper-based consumer is rejected if it is unknown what a member reads.
func TestUndecodableSubscriptionBlocksRegistration(t *testing.T) {
	p := &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
	p.coordinator.Config.InitialDelay = 0
	p.topic("t", 2)
	join := kmsg.NewPtrJoinGroupRequest()
	join.Version, join.Group, join.ProtocolType, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 1, "g", "consumer", 60_000, 60_000
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "mine", Metadata: []byte("x")}}
	p.kafka("m", join)
	p.execAll("session a", "register a")
	begun := p.now
	p.wantResponses("at once", "")
	p.wantResponseAt(begun, 10*time.Second, "a: NODE_EXISTS")
}
