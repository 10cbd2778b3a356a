package coordinator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/groupcoord/zookeeper"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// p.add creates a simulated consumer (zookeeper_model_test.go). "t:1" means one thread on topic t,
// and "~" starts a pattern. p.pass simulates time, p.failures counts failed rebalance attempts, and
// p.events counts watch events.

// Eight consumers that start together form one generation, without a failed claim.
func TestZooKeeperHerd(t *testing.T) {
	p := newZKGroup(t)
	p.topic("t", 16)
	for i := range 8 {
		p.add(string(rune('a'+i)), state.DialectJVM, "t:1").start()
		p.pass(50 * time.Millisecond)
	}
	p.pass(time.Second)
	g, _ := p.s.View().ZooKeeperGroup("g")
	if g.Number != 1 || !g.Complete || p.failures != 0 || p.events != 0 {
		t.Errorf("generation %d, %d failures, %d events, %s\n%s", g.Number, p.failures, p.events, p.owners(), p.out.String())
	}
	if got, want := p.owners(), "t/0=a-0 t/1=a-0 t/10=f-0 t/11=f-0 t/12=g-0 t/13=g-0 t/14=h-0 t/15=h-0 t/2=b-0 t/3=b-0 t/4=c-0 t/5=c-0 t/6=d-0 t/7=d-0 t/8=e-0 t/9=e-0"; got != want {
		t.Error(got)
	}
	p.member("c").quit(false)
	p.member("d").quit(false)
	p.pass(time.Second)
	if g, _ := p.s.View().ZooKeeperGroup("g"); g.Number != 2 || !g.Complete || p.failures != 0 || p.events != 6 {
		t.Errorf("generation %d complete %v, %d failures, %d events, %s\n%s", g.Number, g.Complete, p.failures, p.events, p.owners(), p.out.String())
	}
}

// After a topic is created, grown or deleted, its subscribers converge well before the generation's
// 10 s timeout. Unrelated topics cause no generation.
func TestTopicsComeAndGo(t *testing.T) {
	const soon = 4 * time.Second
	reads := []string{"a1:1", "b1:1", "a1:1,b1:2", "~a.*", "~b.*", "~.*", "~(?!a).*", "~(?!c).*"}
	rapid.Check(t, func(rt *rapid.T) {
		p := newZKGroup(t)
		p.topic("a1", 2)
		p.topic("b1", 3)
		for i := range rapid.IntRange(1, 3).Draw(rt, "members") {
			p.add(string(rune('a'+i)), state.DialectJVM, rapid.SampledFrom(reads).Draw(rt, "reads")).start()
		}
		p.pass(soon)
		for range rapid.IntRange(1, 6).Draw(rt, "changes") {
			name := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(rt, "kind") + rapid.SampledFrom([]string{"1", "2", "3"}).Draw(rt, "topic")
			row, exists := p.s.View().Topic(name)
			before, what := p.generationNumber(), name+" was created or grown"
			if exists && rapid.Bool().Draw(rt, "deleted") {
				what = name + " was deleted"
				p.must(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: name, TopicId: row.ID[:]}}})
			} else if exists {
				p.topic(name, int(row.Partitions)+1)
			} else {
				p.topic(name, 2)
			}
			p.pass(soon)
			subscribed := false
			for _, m := range p.members {
				subscribed = subscribed || slices.Contains(m.reads, name) || strings.HasPrefix(m.topics, "~(?!") // the coordinator cannot evaluate this pattern
				for _, topic := range m.reads {
					if row, ok := p.s.View().Topic(topic); ok {
						for n := range row.Partitions {
							if p.s.View().Holding("g", topic, n).Owner == nil {
								rt.Fatalf("%s, and nobody reads %s-%d\n%s", what, topic, n, p.out.String())
							}
						}
					}
				}
			}
			g, _ := p.s.View().ZooKeeperGroup("g")
			if !g.Complete || p.failures > 0 {
				rt.Fatalf("%s, and after %s generation %d is complete %v, %d failures: %s\n%s", what, soon, g.Number, g.Complete, p.failures, p.owners(), p.out.String())
			}
			if !subscribed && !strings.HasSuffix(what, "was deleted") && g.Number != before {
				rt.Fatalf("%s, which nobody reads, and there is a generation %d", what, g.Number)
			}
		}
	})
}

// Consumers that crash together expire one by one. That causes one generation instead of one for each.
func TestZooKeeperCrashOfSeveral(t *testing.T) {
	p := newZKGroup(t)
	p.topic("t", 24)
	for i := range 12 {
		p.add(string(rune('a'+i)), state.DialectJVM, "t:1").start()
	}
	p.pass(2 * time.Second)
	before, _ := p.s.View().ZooKeeperGroup("g")
	for _, name := range []string{"b", "e", "h", "k"} {
		crash(p, name)
		p.pass(450 * time.Millisecond)
	}
	p.pass(10 * time.Second)
	g, _ := p.s.View().ZooKeeperGroup("g")
	if g.Number != before.Number+1 || !g.Complete || p.failures != 0 {
		t.Errorf("generation %d after %d, complete %v, %d failures, %s\n%s", g.Number, before.Number, g.Complete, p.failures, p.owners(), p.out.String())
	}
}

// With Config.Silence, the generation is published as soon as the last silent session expires.
func TestZooKeeperCrashIsOneGenerationAtOnce(t *testing.T) {
	p := newZKGroup(t)
	silent := map[int64]time.Duration{} // time of the last ping, by session
	p.coordinator.Config.Silence = func(s id.SessionID) time.Duration {
		if since, ok := silent[int64(s)]; ok {
			return p.now - since
		}
		return time.Second // live clients ping every 2 s
	}
	p.topic("t", 24)
	for i := range 12 {
		p.add(string(rune('a'+i)), state.DialectJVM, "t:1").start()
	}
	p.pass(2 * time.Second)
	before, _ := p.s.View().ZooKeeperGroup("g")
	crashed := p.now
	for i, name := range []string{"b", "e", "h", "k"} { // their last pings are staggered
		silent[p.member(name).session] = crashed - time.Duration(i)*450*time.Millisecond
	}
	frozen := p.member("c").session // is silent too, and comes back
	silent[frozen] = crashed
	for _, name := range []string{"k", "h", "e"} {
		p.pass(silent[p.member(name).session] + 6*time.Second - p.now)
		crash(p, name)
	}
	delete(silent, frozen)
	p.pass(silent[p.member("b").session] + 6*time.Second - p.now)
	if g, _ := p.s.View().ZooKeeperGroup("g"); g.Number != before.Number {
		t.Errorf("generation %d was published before the last expiry", g.Number)
	}
	crash(p, "b")
	p.pass(zookeeper.SilenceBeat)
	g, _ := p.s.View().ZooKeeperGroup("g")
	if g.Number != before.Number+1 || len(g.Members) != 8 {
		t.Errorf("%v after the last session's end: generation %d after %d, %d members", zookeeper.SilenceBeat, g.Number, before.Number, len(g.Members))
	}
	p.pass(12 * time.Second)
	if g, _ := p.s.View().ZooKeeperGroup("g"); g.Number != before.Number+1 || !g.Complete || p.failures != 0 {
		t.Errorf("generation %d after %d, complete %v, %d failures, %s\n%s", g.Number, before.Number, g.Complete, p.failures, p.owners(), p.out.String())
	}
}

// A silent session that does not expire delays the generation by at most 1.5 s.
func TestZooKeeperWaitForSilentMembersIsBounded(t *testing.T) {
	p := newZKGroup(t)
	p.coordinator.Config.Silence = func(id.SessionID) time.Duration { return 5 * time.Second }
	p.topic("t", 4)
	for _, name := range []string{"a", "b", "c"} {
		p.add(name, state.DialectJVM, "t:1").start()
	}
	p.pass(2 * time.Second)
	before, _ := p.s.View().ZooKeeperGroup("g")
	crash(p, "b")
	p.pass(1450 * time.Millisecond)
	if g, _ := p.s.View().ZooKeeperGroup("g"); g.Number != before.Number {
		t.Errorf("generation %d: the silent members were not waited for", g.Number)
	}
	p.pass(100 * time.Millisecond)
	if g, _ := p.s.View().ZooKeeperGroup("g"); g.Number != before.Number+1 {
		t.Errorf("generation %d after %d", g.Number, before.Number)
	}
}

// Twenty consumers join half a second apart, every fourth one late. Each batch lasts the 1.5 s for
// which a join of a 6 s session may be held.
func TestZooKeeperStreamOfJoins(t *testing.T) {
	p := newZKGroup(t)
	p.topic("t", 24)
	at := map[int]int{} // joiners by half seconds
	for i := range 20 {
		if i%4 == 3 {
			at[i+1]++
		} else {
			at[i]++
		}
	}
	n := 0
	for half := range 21 {
		for range at[half] {
			p.add(string(rune('a'+n)), state.DialectJVM, "t:1").start()
			n++
		}
		p.pass(500 * time.Millisecond)
	}
	p.pass(5 * time.Second)
	g, _ := p.s.View().ZooKeeperGroup("g")
	if g.Number > 7 || !g.Complete || len(g.Members) != 20 || p.failures != 0 {
		t.Errorf("generation %d, complete %v, %d members, %d failures\n%s", g.Number, g.Complete, len(g.Members), p.failures, p.out.String())
	}
}

// A member's expiry does not interrupt the generation that the others are claiming.
func TestZooKeeperDeathInAGeneration(t *testing.T) {
	p := newZKGroup(t)
	p.topic("t", 8)
	for _, name := range []string{"a", "b", "c"} {
		p.add(name, state.DialectJVM, "t:1").start()
	}
	p.pass(2 * time.Second)
	before, _ := p.s.View().ZooKeeperGroup("g")
	p.add("d", state.DialectJVM, "t:1").start()
	for now, _ := p.s.View().ZooKeeperGroup("g"); now.Number == before.Number; now, _ = p.s.View().ZooKeeperGroup("g") {
		p.pass(10 * time.Millisecond)
	}
	crash(p, "c")
	p.pass(500 * time.Millisecond)
	if g, _ := p.s.View().ZooKeeperGroup("g"); g.Number != before.Number+1 {
		t.Errorf("generation %d half a second after an expiry in generation %d", g.Number, before.Number+1)
	}
	p.pass(15 * time.Second)
	if g, _ := p.s.View().ZooKeeperGroup("g"); g.Number != before.Number+2 || !g.Complete || p.failures != 0 {
		t.Errorf("generation %d after %d, complete %v, %d failures, %s\n%s", g.Number, before.Number, g.Complete, p.failures, p.owners(), p.out.String())
	}
}

// crash expires a member's session without restarting the member.
func crash(p *zkGroup, name string) {
	m := p.member(name)
	m.quit(true)
	m.expired, m.act, m.owned = false, actGone, nil
}
