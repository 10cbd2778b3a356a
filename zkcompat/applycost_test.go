package zkcompat_test

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// applyCost is the work that a server does for one log entry, while the state machine waits.
type applyCost struct {
	generationLookups int    // of whether a watch's client sees its path through a generation
	authorizations    int64  // one precedes each comparison of a watch with its znode
	bytes             uint64 // allocated by the whole process
}

// meteredGroup is group g on a server whose work for log entries can be measured.
type meteredGroup struct {
	t      *testing.T
	log    *fakeLog
	server *zkcompat.Server
	addr   string
	tool   *rawClient

	authorizations atomic.Int64

	mu    sync.Mutex
	costs map[id.Index]applyCost // nil until the first measurement
}

func allocatedBytes() uint64 {
	var mem runtime.MemStats
	runtime.ReadMemStats(&mem)
	return mem.TotalAlloc
}

func newMeteredGroup(t *testing.T) *meteredGroup {
	g := &meteredGroup{t: t, log: newFakeLog(t, 1).raise(t, state.MaxLevel)}
	n := g.log.newNode()
	n.b = must(zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n}))
	n.applied = func(v *state.View, changes []state.Change) {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.costs == nil {
			n.b.Applied(v, changes)
			return
		}
		authorizations, bytes := g.authorizations.Load(), allocatedBytes()
		n.b.Applied(v, changes)
		g.costs[v.Index()] = applyCost{g.server.GenerationLookups(), g.authorizations.Load() - authorizations, allocatedBytes() - bytes}
	}
	g.log.join(t, n, 0)
	g.server, g.addr = serve(t, n.b, func(c *zkcompat.Config) {
		c.KafkaAuthenticates = func(*state.View) bool { // runs for each authorization of an anonymous client
			g.authorizations.Add(1)
			return false
		}
	})
	g.tool = session(t, g.addr)
	g.log.group(t, g.tool)
	return g
}

// publish publishes a generation whose members consume topic t.
func (g *meteredGroup) publish(generation int32, members ...string) {
	g.t.Helper()
	g.measure(&pb.Command{Body: &pb.Command_PublishGeneration{PublishGeneration: &pb.PublishGeneration{
		Group: "g", Generation: generation, Members: members, Topics: []string{"t"}}}})
}

// measure applies a command, and returns the server's work for it.
func (g *meteredGroup) measure(c *pb.Command) applyCost {
	g.t.Helper()
	g.mu.Lock()
	g.costs = map[id.Index]applyCost{}
	g.mu.Unlock()
	r := g.log.apply(c)
	if r.Code != pb.Code_OK {
		g.t.Fatal(r)
	}
	g.tool.must(jute.OpSync, &jute.Path{Path: "/"})
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.costs[id.Index(r.Index)]
}

// join publishes a generation of n members, each of which watches the member list and the given paths.
func (g *meteredGroup) join(n int, watched []string) (members []*rawClient) {
	var names []string
	for i := range n {
		names, members = append(names, fmt.Sprint("m", i)), append(members, session(g.t, g.addr))
		members[i].create(memberList+"/"+names[i], string(jvmRegistration("t")), jute.FlagEphemeral)
	}
	g.publish(1, names...)
	for _, c := range members {
		c.must(jute.OpGetChildren, &jute.PathWatch{Path: memberList, Watch: true})
		c.must(jute.OpSetWatches, &jute.SetWatches{Exist: watched})
	}
	return members
}

func absentTopics(n int) (paths []string) {
	for i := range n {
		paths = append(paths, fmt.Sprint("/brokers/topics/absent-", i))
	}
	return paths
}

func TestExpiryOfAGroupCostsLinearWork(t *testing.T) {
	const members = 40
	g := newMeteredGroup(t)
	g.join(members, absentTopics(10))
	expiry := &pb.ExpireSessions{}
	for i := range members / 2 {
		z, _ := g.log.view().Znode(fmt.Sprint(memberList, "/m", i))
		expiry.Sessions = append(expiry.Sessions, &pb.CloseSession{Session: z.Stat.EphemeralOwner, AttachEpoch: 1})
	}
	cost := g.measure(&pb.Command{Body: &pb.Command_ExpireSessions{ExpireSessions: expiry}})
	// An ended session sees no generation, so its watch on the member list fires. That takes two authorizations.
	if cost.generationLookups != members || cost.authorizations != 2*int64(len(expiry.Sessions)) {
		t.Errorf("got %+v, want one check of each watch on the member list, and none of the ended sessions' other watches", cost)
	}
}

func TestLeavingMemberDoesNotVisitOtherMembersWatches(t *testing.T) {
	costOfLeaving := func(members int) uint64 {
		g := newMeteredGroup(t)
		g.join(members, absentTopics(200))
		var costs []uint64
		for i := range 3 {
			registration := &pb.DeleteZnode{Path: fmt.Sprint(memberList, "/m", i), Version: -1}
			costs = append(costs, g.measure(&pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: registration}}).bytes)
		}
		return slices.Min(costs)
	}
	if small, large := costOfLeaving(3), costOfLeaving(50); large > small+50<<10 {
		t.Errorf("a leave allocates %d bytes in a group of 3, and %d in one of 50", small, large)
	}
}

func TestLeavingMemberGetsOnlyItsOwnMissedEvents(t *testing.T) {
	const topic = "/brokers/topics/t"
	g := newMeteredGroup(t)
	members := g.join(3, absentTopics(1))
	for _, c := range members {
		c.must(jute.OpGetData, &jute.PathWatch{Path: topic, Watch: true})
	}
	g.tool.must(jute.OpSetData, &jute.SetDataRequest{Path: topic, Version: -1,
		Data: []byte(`{"version":1,"partitions":{"0":[1],"1":[1],"2":[1]}}`)})
	for i, c := range members {
		_, early := c.call(jute.OpSync, &jute.Path{Path: "/"})
		_, events := c.call(jute.OpDelete, &jute.PathVersion{Path: fmt.Sprint(memberList, "/m", i), Version: -1})
		want := []jute.Event{{Type: jute.NodeChildrenChanged, Path: memberList}, {Type: jute.NodeDataChanged, Path: topic}}
		if len(early) > 0 || !slices.Equal(events, want) {
			t.Errorf("member %d got %v before it left and %v after, want none and %v", i, early, events, want)
		}
	}
	if got := g.server.Stats().Watches; got != len(members) {
		t.Errorf("%d watches are left, want each member's on the absent topic", got)
	}
}

// A rebalance has an entry for each partition, so visiting the awaited partitions for each would be quadratic.
func TestHeldReadAddsNoWorkPerPartitionToAnEntry(t *testing.T) {
	const partitions = 5000 // so that the limit is far above the 6 KB that the test's own request may allocate meanwhile
	g := newMeteredGroup(t)
	var assignment []string
	for p := range partitions {
		assignment = append(assignment, fmt.Sprintf(`"%d":[1]`, p))
	}
	g.tool.create("/brokers/topics/wide", `{"version":1,"partitions":{`+strings.Join(assignment, ",")+`}}`, 0)
	topic, _ := g.log.view().Topic("wide")
	all := []*pb.TopicPartitions{{TopicId: topic.ID[:], Partitions: state.AllPartitions(partitions)}}
	c := session(t, g.addr)
	c.create(memberList+"/g_1", string(jvmRegistration("wide")), jute.FlagEphemeral)
	g.measure(&pb.Command{Body: &pb.Command_PublishViews{PublishViews: &pb.PublishViews{Group: "g",
		Next: &pb.PublishGeneration{Members: []string{"g_1"}, Topics: []string{"wide"}}, Views: []*pb.MemberView{{Id: "g_1", Target: all}}}}})
	read := c.send(jute.OpGetData, pathWatch("/brokers/topics/wide"))
	testtool.Eventually(t, time.Minute, func() error {
		if g.server.Waiters() == 0 {
			return fmt.Errorf("the read %d is not held", read)
		}
		return nil
	})
	var costs []uint64
	for range 5 {
		costs = append(costs, g.measure(&pb.Command{Body: &pb.Command_Tick{Tick: &pb.Tick{}}}).bytes)
	}
	if median := slices.Sorted(slices.Values(costs))[2]; median > 8*partitions {
		t.Errorf("unrelated entries allocate %v bytes", costs)
	}

	// The deletion changes no view, and ends the wait.
	g.tool.create("/admin/delete_topics/wide", "", 0)
	if m := c.next(); m.Xid != read || m.Err != jute.NoNode {
		t.Error(m)
	}
}
