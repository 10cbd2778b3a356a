package coordinator

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// ---- mixed groups ----

// apart holds what members by Kafka's protocol have against what consumers by ZooKeeper will claim, by what these are shown.
func (w *mixedGroup) apart() {
	w.oneOwner()
	shown, _ := w.s.View().Legacy("g")
	for _, old := range w.members {
		if shown.Shows(old.name) == nil {
			continue
		}
		want, _ := old.assignment()
		for _, m := range w.moderns {
			for _, tp := range want {
				if m.owned[tp] {
					w.t.Fatalf("at %s %s-%d is %s's, and %s is about to claim it\n%s", w.now, tp.Topic, tp.Partition, m.name, old.name, w.out.String())
				}
			}
		}
	}
}

// Members by Kafka's protocol are given nothing that consumers by ZooKeeper will claim, though none of these owns it yet.
func TestNobodyIsGivenWhatOthersWillClaim(t *testing.T) {
	w := newMixedGroup(t)
	w.check = w.apart
	w.topic("t", 12)
	a := w.add("g_a", state.DialectJVM, "t:1")
	a.start()
	a.paused = true // it never claims
	w.pass(time.Second)
	w.consumer("M1", "t").start()
	w.pass(time.Second)
	w.want(t, "shown one member", "M1; g_a; nobody t[0 1 2 3 4 5 6 7 8 9 10 11]")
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

// slowModern is a member by Kafka's protocol that has everything and gives up nothing: it does not poll.
func slowModern(t *testing.T) *mixedGroup {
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

// number is the generation that is published, 0 for none.
func (p *zkGroup) number() int32 {
	g, _ := p.s.View().Legacy("g")
	return g.Generation()
}

// published returns when the next generation was published.
func (w *mixedGroup) published(t *testing.T, limit time.Duration) time.Duration {
	t.Helper()
	before, begun := w.number(), w.now
	for w.number() == before {
		if w.now-begun > limit {
			t.Fatalf("no generation within %v", limit)
		}
		w.pass(10 * time.Millisecond)
	}
	return w.now
}

// A generation waits for what members by Kafka's protocol are to give up, for as long as they may take or live.
func TestMixedGenerationWaitsForMembers(t *testing.T) {
	for dead, limit := range map[bool]time.Duration{false: time.Minute, true: 45 * time.Second} { // it heartbeats and does not poll; or it has not even heard
		w := slowModern(t)
		if dead {
			w.modern("M1").kill()
		}
		begun := w.now
		w.add("g_a", state.DialectJVM, "t:1").start()
		if waited := w.published(t, 2*time.Minute) - begun; waited < limit-time.Second || waited > limit+2*time.Second {
			t.Errorf("a join was held for %v, want %v", waited, limit)
		}
	}
}

// So it does when nobody waits for it any more: the client has gone away, and its session has not.
func TestMixedGenerationComesWithoutAJoin(t *testing.T) {
	w := slowModern(t)
	begun := w.now
	a := w.add("g_a", state.DialectJVM, "t:1")
	a.start()
	w.pass(time.Second)
	a.paused = true
	w.disconnect(a)
	w.cancelGone()
	if waited := w.published(t, 2*time.Minute) - begun; waited < time.Minute || waited > time.Minute+2*time.Second {
		t.Errorf("a generation came after %v, want a minute", waited)
	}
}

// A join does not wait for those who claim longer than its bound, which counts from when the client asked first, at whatever coordinator.
func TestJoinIsBoundFromItsRequestOn(t *testing.T) {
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
	if waited := w.published(t, time.Minute) - begun + b.waited; waited < 1500*time.Millisecond || waited > 1600*time.Millisecond {
		t.Errorf("a join was held for %v, want a quarter of its session timeout", waited)
	}
}

// A consumer by ZooKeeper that leaves before it was ever shown leaves all to the others.
func TestMixedReplansWhenTheLastOneLeavesUnseen(t *testing.T) {
	w := newMixedGroup(t)
	w.topic("t", 4)
	w.consumer("M1", "t").start()
	w.pass(3 * time.Second)
	a := w.add("g_a", state.DialectJVM, "t:1")
	a.start()
	w.pass(200 * time.Millisecond)
	if w.number() != 0 {
		t.Fatal("a generation was already published")
	}
	a.quit(false)
	w.pass(10 * time.Second)
	w.want(t, "alone again", "M1 t[0 1 2 3]")
}

// A consumer by ZooKeeper is not let in beside members that cannot share with it, whether they are in or are just joining.
func TestNoConsumerBesideThoseThatCannotShare(t *testing.T) {
	for _, c := range []struct {
		name, protocolType string
		metadata           []byte
		delay              time.Duration
	}{
		{"Connect", "connect", []byte("x"), 0}, {"Connect, joining", "connect", []byte("x"), time.Minute}, {"a subscription of its own kind", "consumer", []byte("x"), 0},
	} {
		p := &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
		p.coordinator.Config.InitialDelay = c.delay
		p.topic("t", 2)
		join := kmsg.NewPtrJoinGroupRequest()
		join.Version, join.Group, join.ProtocolType, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 1, "g", c.protocolType, 60_000, 60_000
		join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "mine", Metadata: c.metadata}}
		p.kafka("m", join)
		p.tellAll("session a", "register a")
		begun := p.now
		p.answers(c.name, "")
		p.ending(begun, 10*time.Second, "a: NODE_EXISTS")
	}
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

// A topic that grows, or is another one of the same name, is dealt out anew, whatever else there is to tell of the group.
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
