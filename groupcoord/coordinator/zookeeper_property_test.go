package coordinator

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Members are simulated consumers (zookeeper_model_test.go). A subscription "t:2" means two threads
// on topic t, and "~" starts a pattern.

// Under random faults, no partition has two live owners and no hold exceeds its limit. Once the
// faults stop, each member owns the partitions that it computes.
func TestZooKeeperProperty(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		p := newZKGroupAt(t, rapid.SampledFrom([]uint32{state.MinServedLevel, state.MaxLevel}).Draw(rt, "level"))
		p.check = func() { p.checkOwners(rt); p.checkBounds(rt) }
		p.topic("t", rapid.IntRange(1, 7).Draw(rt, "partitions of t"))
		p.topic("u", rapid.IntRange(1, 4).Draw(rt, "partitions of u"))
		dialect := rapid.SampledFrom([]state.Dialect{state.DialectJVM, state.DialectJVM, state.DialectKafkaNode, state.DialectPykafka}).Draw(rt, "dialect")
		topics := []string{"t:1"}
		if dialect == state.DialectJVM {
			topics = []string{"t:1", "t:2,u:1", "~t|u|v"}
		}
		topicOf := rapid.SampledFrom(topics)
		live := func() (out []*zkMember) {
			for _, m := range p.members {
				if m.act != actGone && m.act != actIdle {
					out = append(out, m)
				}
			}
			return out
		}
		pick := func(rt *rapid.T) *zkMember {
			all := live()
			if len(all) == 0 {
				rt.Skip("no live members")
			}
			return rapid.SampledFrom(all).Draw(rt, "member")
		}
		rt.Repeat(map[string]func(*rapid.T){
			"": func(rt *rapid.T) { p.check() },
			"start": func(rt *rapid.T) {
				if len(live()) > 6 {
					rt.Skip("enough")
				}
				m := p.add(fmt.Sprintf("g_%c%d", 'a'+rune(rapid.IntRange(0, 25).Draw(rt, "name")), len(p.members)), dialect, topicOf.Draw(rt, "topics"))
				m.start()
			},
			"step": func(rt *rapid.T) {
				pick(rt).step()
			},
			"run": func(rt *rapid.T) { p.run() },
			"pass": func(rt *rapid.T) {
				p.pass(time.Duration(rapid.IntRange(1, 60).Draw(rt, "50 ms")) * 50 * time.Millisecond)
			},
			"tick": func(rt *rapid.T) {
				p.advance(time.Duration(rapid.IntRange(1, 400).Draw(rt, "ms")) * time.Millisecond)
			},
			"pause":  func(rt *rapid.T) { pick(rt).paused = true },
			"resume": func(rt *rapid.T) { pick(rt).paused = false },
			"stop": func(rt *rapid.T) {
				if m := pick(rt); !m.expired {
					m.quit(false)
				}
			},
			"expire": func(rt *rapid.T) {
				if m := pick(rt); !m.expired {
					m.quit(true)
				}
			},
			"grow": func(rt *rapid.T) {
				t, _ := p.s.View().Topic("t")
				p.topic("t", int(t.Partitions)+1)
			},
			"create": func(rt *rapid.T) {
				if _, ok := p.s.View().Topic("v"); ok {
					rt.Skip("the topic exists")
				}
				p.topic("v", 2)
			},
			"failover": func(rt *rapid.T) { p.failover() },
		})
		for _, m := range p.members {
			m.paused = false
		}
		p.pass(45 * time.Second)
		p.checkConverged(rt)
	})
}

// checkOwners verifies that no two live members believe that they own the same partition.
func (p *zkGroup) checkOwners(rt *rapid.T) {
	who := map[id.TopicPartition]string{}
	for _, m := range p.members {
		if m.expired || m.act == actGone {
			continue
		}
		for _, tp := range m.owned {
			if other, taken := who[tp]; taken {
				rt.Fatalf("%v has two owners: %s and %s\n%s", tp, other, m.name, p.out.String())
			}
			who[tp] = m.name
		}
	}
}

// checkBounds: nothing waits longer than a third of its 6 s session timeout, however many coordinators held it.
func (p *zkGroup) checkBounds(rt *rapid.T) {
	for r, req := range p.open {
		if waited := req.Waited + p.now - p.asked[r]; waited > 2*time.Second {
			rt.Fatalf("%s has waited for %s: %v\n%s", p.names[r], waited, req.Command, p.out.String())
		}
	}
}

// checkConverged verifies that all members own their share of one complete, up-to-date generation.
func (p *zkGroup) checkConverged(rt *rapid.T) {
	g, _ := p.s.View().ZooKeeperGroup("g")
	want := map[id.TopicPartition]string{}
	for _, m := range p.members {
		if m.act == actGone || m.act == actIdle {
			continue
		}
		if m.act != actSteady || m.pending || m.expired {
			rt.Fatalf("%s is in state %d, pending %v, expired %v, tries %d, waits for %v\n%s", m.name, m.act, m.pending, m.expired, m.tries, p.open[m.asked], p.out.String())
		}
		mine, ok := m.assignment()
		if !ok {
			rt.Fatalf("%s cannot compute its partitions", m.name)
		}
		for _, tp := range mine {
			if want[tp] != "" {
				rt.Fatalf("%s and %s compute %v", m.name, want[tp], tp)
			}
			want[tp] = m.name
		}
		if len(mine) != len(m.owned) {
			rt.Fatalf("%s owns %v, computes %v\n%s", m.name, m.owned, mine, p.out.String())
		}
	}
	if g != nil && !g.Complete {
		rt.Fatalf("generation %d is not complete\n%s", g.Number, p.out.String())
	}
	if g != nil {
		raw := 0
		p.s.View().Members("g", func(string, *state.Znode) bool { raw++; return true })
		if raw != len(g.Members) {
			rt.Fatalf("%d members, %d are published\n%s", raw, len(g.Members), p.out.String())
		}
		for _, t := range g.Topics {
			row, ok := p.s.View().Topic(t.Name)
			if ok && row.Partitions != t.Partitions {
				rt.Fatalf("%s has %d partitions, %d are published", t.Name, row.Partitions, t.Partitions)
			}
		}
	}
}
