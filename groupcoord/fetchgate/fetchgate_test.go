package fetchgate

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	host = "10.0.0.1"
	jvm  = `{"version":1,"subscription":{"t":1},"pattern":"static","timestamp":"1"}`
)

// group is group g, which reads partition t-0, and one connection from its members' host.
type group struct {
	t     *testing.T
	name  string
	state *state.State
	now   time.Duration
	conn  Conn
	end   id.Offset // high watermark
	owner *pb.Origin
}

func newGroup(t *testing.T, registration string) *group {
	g := &group{t: t, name: "g", state: state.New()}
	g.apply(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}})
	g.start(registration, "100")
	g.fetch("g", 0)
	return g
}

// start creates the group with a committed offset and an owner.
func (g *group) start(registration, offset string) {
	for _, dir := range []string{"", "/ids", "/owners", "/owners/t", "/offsets", "/offsets/t"} {
		g.create(nil, dir, "")
	}
	g.create(nil, "/offsets/t/0", offset)
	g.claim(g.join(registration))
}

func (g *group) apply(c *pb.Command) *pb.Result {
	c.Version = state.CommandVersion
	entry, _ := proto.Marshal(&pb.Entry{Commands: []*pb.Command{c}})
	r := g.state.Apply(g.state.View().Index()+1, 1, entry).Settled[0].Result
	if r.Code != pb.Code_OK {
		g.t.Fatalf("%v: %v", c, r)
	}
	return r
}

func (g *group) create(o *pb.Origin, path, data string) {
	g.apply(&pb.Command{Origin: o, Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/" + g.name + path, Data: []byte(data), Ephemeral: o != nil}}})
}

// join registers a member and, if its library is known, publishes a generation with it.
func (g *group) join(registration string) *pb.Origin {
	r := g.apply(&pb.Command{Body: &pb.Command_CreateSession{CreateSession: &pb.CreateSession{TimeoutMs: 6000, Password: make([]byte, 16), Host: host}}})
	o, name := &pb.Origin{Session: r.Value, AttachEpoch: r.Epoch}, fmt.Sprint(r.Value)
	g.create(o, "/ids/"+name, registration)
	if row, _ := g.state.View().ZooKeeperGroup(g.name); registration == jvm {
		g.apply(&pb.Command{Body: &pb.Command_PublishGeneration{PublishGeneration: &pb.PublishGeneration{Group: g.name, Generation: row.Generation() + 1, Members: []string{name}}}})
	}
	return o
}

func (g *group) claim(o *pb.Origin) {
	g.owner = o
	g.apply(&pb.Command{Origin: o, Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{Group: g.name, Topic: "t", Name: "0", Ephemeral: true}}})
}

func (g *group) expire() {
	g.apply(&pb.Command{Body: &pb.Command_ExpireSessions{ExpireSessions: &pb.ExpireSessions{Sessions: []*pb.CloseSession{{Session: g.owner.Session, AttachEpoch: g.owner.AttachEpoch}}}}})
}

func (g *group) observe(clientID string, offset id.Offset) {
	g.conn.Observe(g.state.View(), Fetch{clientID, host, g.now, []Position{{id.TopicPartition{Topic: "t"}, offset, g.end}}}, g.now)
}

// fetch returns the delay of one response, up to a minute.
func (g *group) fetch(clientID string, offset id.Offset) time.Duration {
	begun := g.now
	for g.observe(clientID, offset); g.conn.Delayed(g.state.View(), g.now) != nil && g.now < begun+time.Minute; {
		g.now += 50 * time.Millisecond
	}
	return g.now - begun
}

func TestFence(t *testing.T) {
	for name, c := range map[string]struct {
		registration string
		silence      time.Duration
		successor    bool
		offset       id.Offset
		want         time.Duration
	}{
		"woken member":                   {jvm, 10 * time.Second, true, 50, MaxDelay},
		"reader that kept fetching":      {jvm, time.Second, true, 50, 0},
		"successor, same connection":     {jvm, 10 * time.Second, true, 100, 0},
		"woken member without successor": {jvm, 10 * time.Second, false, 50, 0},
		"unknown library":                {"{}", 10 * time.Second, true, 50, 0},
	} {
		g := newGroup(t, c.registration)
		g.now += c.silence
		if g.expire(); c.successor {
			g.claim(g.join(c.registration))
		}
		if first, next := g.fetch("app", c.offset), g.fetch("app", c.offset); first != c.want || next != 0 {
			t.Errorf("%s: delayed by %v and then %v, want %v once", name, first, next, c.want)
		}
	}
}

// The woken member is the only reader of a partition that nobody has taken over.
func TestFenceSparesAPartitionWithoutASuccessor(t *testing.T) {
	for _, bothTaken := range []bool{false, true} {
		g := newGroup(t, jvm)
		claimSecond := func() {
			g.apply(&pb.Command{Origin: g.owner, Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{Group: g.name, Topic: "t", Name: "1", Partition: 1, Ephemeral: true}}})
		}
		both := []Position{{id.TopicPartition{Topic: "t"}, 50, 0}, {id.TopicPartition{Topic: "t", Partition: 1}, 50, 0}}
		claimSecond()
		g.conn.Observe(g.state.View(), Fetch{"app", host, g.now, both}, g.now)
		g.now += 10 * time.Second
		g.expire()
		if g.claim(g.join(jvm)); bothTaken {
			claimSecond()
		}
		g.conn.Observe(g.state.View(), Fetch{"app", host, g.now, both}, g.now)
		if delay := g.conn.Delayed(g.state.View(), g.now); (delay != nil) != bothTaken {
			t.Errorf("both partitions taken over: %v; delay: %v", bothTaken, delay)
		}
	}
}

// A woken member's commit makes its own position the committed offset.
func TestFenceSurvivesAStaleCommit(t *testing.T) {
	g := newGroup(t, jvm)
	g.now += 10 * time.Second
	g.expire()
	g.claim(g.join(jvm))
	g.apply(&pb.Command{Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: "/consumers/g/offsets/t/0", Data: []byte("50"), Version: -1}}})
	if got := g.fetch("app", 50); got != MaxDelay {
		t.Errorf("delayed by %v, want %v", got, MaxDelay)
	}
}

// A successor that reuses an idle connection may also commit before it fetches.
func TestFenceSparesAFetcherThatAdvanced(t *testing.T) {
	for offset, want := range map[id.Offset]time.Duration{60: MaxDelay, 61: 0} {
		g := newGroup(t, jvm)
		g.end = 60
		g.fetch("app", 50)
		g.now, g.end = g.now+10*time.Second, 200
		g.expire()
		g.claim(g.join(jvm))
		g.apply(&pb.Command{Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: "/consumers/g/offsets/t/0", Data: fmt.Append(nil, offset), Version: -1}}})
		if got := g.fetch("app", offset); got != want {
			t.Errorf("offset %d: delayed by %v, want %v", offset, got, want)
		}
	}
}

// A member of another group takes a partition back over a connection that has been idle.
func TestFenceSparesOtherGroups(t *testing.T) {
	for name, c := range map[string]struct {
		clientID string
		offset   id.Offset
		want     time.Duration
	}{
		"at the other group's offset": {"app", 70, 0},
		"named after the other group": {"other", 50, 0},
		"woken member":                {"app", 50, MaxDelay},
		"woken member, named":         {"g", 70, MaxDelay},
	} {
		g := newGroup(t, jvm)
		(&group{t: t, name: "other", state: g.state}).start(jvm, "70")
		g.fetch(c.clientID, 0)
		g.now += 10 * time.Second
		g.expire()
		g.claim(g.join(jvm))
		if got := g.fetch(c.clientID, c.offset); got != c.want {
			t.Errorf("%s: delayed by %v, want %v", name, got, c.want)
		}
	}
}

func TestPauseEndsWithTheRelease(t *testing.T) {
	g := newGroup(t, jvm)
	g.join(jvm)
	if g.observe("g", 0); g.conn.Delayed(g.state.View(), g.now) == nil {
		t.Fatal("no pause before the release")
	}
	if g.expire(); g.conn.Delayed(g.state.View(), g.now) != nil {
		t.Error("the pause outlasts the release")
	}
}

func TestDelaysAreBoundedAndSpaced(t *testing.T) {
	random, g := rand.New(rand.NewPCG(1, 1)), newGroup(t, jvm)
	delays, lastEnd := 0, -time.Hour
	for range 1000 {
		switch random.IntN(3) {
		case 0:
			g.join(jvm)
		case 1:
			g.expire()
			g.claim(g.join(jvm))
		}
		g.now += time.Duration(random.IntN(4000)) * time.Millisecond
		begun := g.now
		if delay := g.fetch("g", 0); delay >= 2*time.Second || delay > 0 && begun-lastEnd < MaxDelay {
			t.Fatalf("a delay of %v, %v after the previous one", delay, begun-lastEnd)
		} else if delay > 0 {
			delays, lastEnd = delays+1, g.now
		}
	}
	if delays < 100 {
		t.Errorf("only %d delays", delays)
	}
}

// An old consumer lists all its partitions in every fetch, while commits keep changing the view.
func TestListedPartitionsCostNoAllocation(t *testing.T) {
	const partitions = 500
	g := newGroup(t, jvm)
	f := Fetch{ClientID: "g", Host: host, Positions: []Position{{Topic: "t"}}}
	for p := int32(1); p < partitions; p++ {
		g.apply(&pb.Command{Origin: g.owner, Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{Group: g.name, Topic: "t", Name: fmt.Sprint(p), Ephemeral: true}}})
		f.Positions = append(f.Positions, Position{Topic: "t", Partition: p})
	}
	views := []*state.View{g.state.View()}
	g.create(nil, "/offsets/t/1", "5")
	views = append(views, g.state.View())
	n := testing.AllocsPerRun(5, func() {
		for _, v := range views {
			g.conn.Observe(v, f, g.now)
		}
	})
	if n > partitions/5 || len(g.conn.claims) != partitions || !g.conn.NeedsAllPositions() {
		t.Errorf("%v allocations for %d claims", n, len(g.conn.claims))
	}
}
