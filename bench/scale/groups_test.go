package scale

import (
	"flag"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var onlyKind = flag.String("kind", "", "measure only the kinds of group whose name contains this text")

const groupName, topicPrefix = "g", "events-"

var owner = acl.Client{Principal: "User:owner", Host: "192.0.2.1"}

// protocol creates a member.
type protocol func(g *group, name string) member

func classic(g *group, name string) member {
	return &classicMember{group: g, id: name}
}

func consumer(g *group, name string) member {
	return &consumerMember{group: g, id: name}
}

func regexConsumer(g *group, name string) member {
	return &consumerMember{group: g, id: name, regex: true}
}

func share(g *group, name string) member { return &shareMember{kafkaMember{group: g, id: name}} }

func streams(g *group, name string) member {
	return &streamsMember{group: g, id: name}
}

func zooKeeper(g *group, name string) member {
	return &zooKeeperMember{group: g, id: groupName + "_" + name + "-1700000000000-0123abcd"}
}

type kind struct {
	name       string
	protocols  []protocol // each has an equal share of the members, and they start in this order
	assignment string     // state.LegacyAssignment
}

var kinds = []kind{
	{"classic", []protocol{classic}, ""},
	{"KIP-848", []protocol{consumer}, ""},
	{"KIP-848, regex", []protocol{regexConsumer}, ""},
	{"share", []protocol{share}, ""},
	{"streams", []protocol{streams}, ""},
	{"ZooKeeper, shared view", []protocol{zooKeeper}, state.AssignByClient},
	{"ZooKeeper, member views", []protocol{zooKeeper}, state.AssignAuto},
	{"mixed, shared view", []protocol{zooKeeper, consumer}, state.AssignByClient},
	{"mixed, member views", []protocol{zooKeeper, regexConsumer}, state.AssignAuto},
	{"mixed, classic members", []protocol{classic, zooKeeper}, state.AssignAuto},
}

type size struct{ members, topics, partitions int } // partitions per topic

// timesTen returns s with ten times the members, the topics and the partitions.
func (s size) timesTen() []size {
	return []size{{10 * s.members, s.topics, s.partitions}, {s.members, 10 * s.topics, s.partitions}, {s.members, s.topics, 10 * s.partitions}}
}

var dimensions = []string{"members", "topics", "partitions"}

// group is the only group of a leader with an authorizer.
type group struct {
	*leader
	kind     kind
	size     size
	topics   []string
	members  []member
	started  int
	together bool // Kafka requests arrive before the proposals of earlier ones are applied
	handlers map[core.RequestID]func(core.Action)
}

func newGroup(tb testing.TB, k kind, s size) *group {
	sees := func(*state.View, acl.Client) func(string) bool {
		return func(topic string) bool { return strings.HasPrefix(topic, topicPrefix) }
	}
	g := &group{leader: newEmptyLeader(tb, core.Config{Sees: sees}), kind: k, size: s, handlers: map[core.RequestID]func(core.Action){}}
	g.responded = func(a core.Action) {
		handle := g.handlers[a.Request]
		delete(g.handlers, a.Request)
		handle(a)
	}
	for i := range s.topics {
		g.topics = append(g.topics, fmt.Sprintf("%s%05d", topicPrefix, i))
		g.createPartitions(g.topics[i], s.partitions)
	}
	if k.assignment != "" {
		g.do(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: state.GroupConfigs, Name: groupName, ZnodeVersion: -1,
			Entries: []*pb.ConfigEntry{{Name: state.LegacyAssignment, Value: k.assignment}}}}})
		g.createGroupZnodes(groupName, g.topics[0])
		for _, t := range g.topics[1:] {
			g.do(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: state.GroupDir(groupName) + "/owners/" + t}}})
		}
	}
	return g
}

func (g *group) request(r core.Request, handle func(core.Action)) {
	g.last++
	r.ID = core.RequestID(g.last)
	g.handlers[r.ID] = handle
	g.step(func() { g.actions = append(g.actions, g.coordinator.Request(g.state.View(), r, g.now)...) })
	if !g.together {
		g.pass(0)
	}
}

func (g *group) round() {
	for _, m := range g.members {
		m.act()
	}
}

// settle runs until every partition has a reader, and the metadata has stopped changing.
func (g *group) settle() {
	const interval, quietRounds = 250 * time.Millisecond, 8
	end := g.now + time.Minute
	for quiet := 0; quiet < quietRounds || !g.isAssigned(); quiet++ {
		if g.now > end {
			g.tb.Fatalf("%s, %+v: the group does not settle", g.kind.name, g.size)
		}
		before := g.state.View().Index()
		g.round()
		if g.pass(interval); g.state.View().Index() != before {
			quiet = 0
		}
	}
}

func (g *group) isAssigned() bool {
	read := 0
	for _, m := range g.members {
		if m.partitions() < 0 {
			return false
		}
		read += m.partitions()
	}
	row, _ := g.state.View().ZooKeeperGroup(groupName)
	needsViews := g.kind.assignment == state.AssignAuto && g.state.View().HasConsumers(groupName)
	return read >= g.size.topics*g.size.partitions && row.HasMemberViews() == needsViews
}

// add starts n members.
func (g *group) add(n int) {
	for i, p := range g.kind.protocols {
		for range (n + i) / len(g.kind.protocols) {
			g.started++
			g.members = append(g.members, p(g, fmt.Sprintf("m%04d", g.started)))
		}
		g.settle()
	}
}

// groupOperations run in this order on one group.
var groupOperations = []struct {
	name string
	run  func(*group)
}{
	{"start", func(g *group) { g.add(g.size.members) }},
	// A single member would not do: with member views, it affects more of the others as partitions grow.
	{"replace half", func(g *group) {
		var stay []member
		g.together = true
		for i, m := range g.members {
			if i%2 == 0 {
				stay = append(stay, m)
			} else {
				m.leave()
			}
		}
		g.members, g.together = stay, false
		g.settle()
		g.add(g.size.members - len(stay))
	}},
	{"idle heartbeat", func(g *group) {
		for _, m := range slices.Backward(g.members) {
			if _, pings := m.(*zooKeeperMember); pings {
				continue
			}
			for range idleHeartbeats {
				m.act()
			}
			return
		}
	}},
}

const idleHeartbeats = 1000

// hasHeartbeats is false for ZooKeeper-based consumers, whose pings do not reach the coordinator.
func (k kind) hasHeartbeats() bool { return k.assignment == "" || len(k.protocols) > 1 }

func cpuTime(tb testing.TB) time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t); err != nil {
		tb.Fatal(err)
	}
	return time.Duration(t.Nano())
}

// measureGroup returns the CPU time that Apply and the coordinator spend on each operation, and their
// longest step. It defers garbage collection to between the steps.
func measureGroup(tb testing.TB, k kind, s size) (costs []time.Duration, longest time.Duration) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	const collectAfter = 300 * time.Millisecond
	g := newGroup(tb, k, s)
	var spent, collectedAt time.Duration
	g.step = func(run func()) {
		start := cpuTime(tb)
		run()
		took := cpuTime(tb) - start
		spent, longest = spent+took, max(longest, took)
		if spent > collectedAt+collectAfter {
			runtime.GC()
			collectedAt = spent
		}
	}
	for _, op := range groupOperations {
		runtime.GC()
		spent, collectedAt = 0, 0
		op.run(g)
		costs = append(costs, spent)
	}
	return costs, longest
}

// BenchmarkGroupSize prints the process's CPU time for each kind of group, and its growth with the
// group's size. It then prints the longest step in a large group, for which other groups wait.
func BenchmarkGroupSize(b *testing.B) {
	const baseRuns = 3 // the short runs vary most
	base := size{members: 10, topics: 50, partitions: 12}
	selected := slices.DeleteFunc(slices.Clone(kinds), func(k kind) bool { return !strings.Contains(k.name, *onlyKind) })
	fmt.Printf("| Group | Operation | %d members, %d topics of %d partitions | 10 × %s |\n|---|---|---|---|---|---|\n",
		base.members, base.topics, base.partitions, strings.Join(dimensions, " | 10 × "))
	for _, k := range selected {
		small := make([]time.Duration, len(groupOperations))
		for range baseRuns {
			costs, _ := measureGroup(b, k, base)
			for i := range costs {
				small[i] += costs[i] / baseRuns
			}
		}
		var large [][]time.Duration
		for _, s := range base.timesTen() {
			costs, _ := measureGroup(b, k, s)
			large = append(large, costs)
		}
		for i, op := range groupOperations {
			cost := fmt.Sprintf("%.1f ms", small[i].Seconds()*1e3)
			if op.name == "idle heartbeat" {
				if !k.hasHeartbeats() {
					continue
				}
				cost = fmt.Sprintf("%.1f µs", small[i].Seconds()*1e6/idleHeartbeats)
			}
			fmt.Printf("| %s | %s | %s |", k.name, op.name, cost)
			for _, costs := range large {
				fmt.Printf(" %.1f |", costs[i].Seconds()/small[i].Seconds())
			}
			fmt.Println()
		}
	}
	fmt.Print("\n| Group | Members | Topics | Longest step |\n|---|---|---|---|\n")
	for _, k := range selected {
		s := size{members: 100, topics: 2000, partitions: 2}
		if k.name == "streams" {
			s.topics = 1500 // a topology is limited to 2,000 topics and subtopologies
		}
		_, longest := measureGroup(b, k, s)
		fmt.Printf("| %s | %d | %d | %d ms |\n", k.name, s.members, s.topics, longest.Milliseconds())
	}
}

// Allocated bytes reveal most repeated work and, unlike time, do not depend on the machine's load.
func TestAllocationsFollowGroupSize(t *testing.T) {
	allocated := func(k kind, s size) (bytes []uint64) {
		g := newGroup(t, k, s)
		for _, op := range groupOperations {
			if op.name == "idle heartbeat" && !k.hasHeartbeats() {
				continue
			}
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			op.run(g)
			runtime.ReadMemStats(&after)
			bytes = append(bytes, after.TotalAlloc-before.TotalAlloc)
		}
		return bytes
	}
	base := size{members: 4, topics: 10, partitions: 6}
	for _, k := range kinds {
		small := allocated(k, base)
		for d, s := range base.timesTen() {
			for i, large := range allocated(k, s) {
				limit := 15.0
				if groupOperations[i].name == "idle heartbeat" {
					limit = 1.2
				}
				if ratio := float64(large) / float64(small[i]+1); ratio > limit {
					t.Errorf("%s, %s: ten times the %s allocate %.1f times as much", k.name, groupOperations[i].name, dimensions[d], ratio)
				}
			}
		}
	}
}
