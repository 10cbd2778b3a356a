package zkcompat_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const memberList = "/consumers/g/ids"

// viewGroup is group g with member views, on topic t of two partitions.
type viewGroup struct {
	t       *testing.T
	node    *fakeNode
	addr    string
	members int
}

func newViewGroup(t *testing.T) *viewGroup {
	f := newFakeLog(t, 1)
	g := &viewGroup{t: t, node: f.coordinated(t, f.coordinate(t), 0)}
	_, g.addr = serve(t, g.node.b, nil)
	f.group(t, session(t, g.addr))
	if r := f.apply(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: state.GroupConfigs, Name: "g", ZnodeVersion: -1,
		Entries: []*statepb.ConfigEntry{{Name: state.LegacyAssignment, Value: state.AssignByCoordinator}}}}}); r.Code != statepb.Code_OK {
		t.Fatal(r)
	}
	return g
}

// jvmConsumer sends the requests of ZookeeperConsumerConnector, one step of a rebalance at a time.
type jvmConsumer struct {
	*rawClient
	id     string
	owned  []int
	events int
}

func (g *viewGroup) join() *jvmConsumer {
	g.members++
	c := &jvmConsumer{rawClient: session(g.t, g.addr), id: fmt.Sprint("g_", g.members)}
	c.do(jute.OpCreate, createReq(memberList+"/"+c.id, jvmRegistration("t"), jute.FlagEphemeral))
	c.subscribe()
	return c
}

func (g *viewGroup) awaitProgress(c *jvmConsumer, want state.RebalanceProgress) {
	g.t.Helper()
	testtool.Eventually(g.t, time.Minute, func() error {
		if row, _ := g.node.View().ZooKeeperGroup("g"); row.MemberViewOf(c.id).Progress != want {
			return fmt.Errorf("the stored progress of %s is %d, want %d", c.id, row.MemberViewOf(c.id).Progress, want)
		}
		return nil
	})
}

func (c *jvmConsumer) do(op jute.Op, rec appender) message {
	c.t.Helper()
	m, events := c.call(op, rec)
	c.events += len(events)
	if m.Err != jute.OK {
		c.t.Fatalf("%v %+v: %v", op, rec, m.Err)
	}
	return m
}

func (c *jvmConsumer) subscribe() {
	c.do(jute.OpExists, &jute.PathWatch{Path: memberList, Watch: true})
	c.do(jute.OpGetChildren, &jute.PathWatch{Path: memberList, Watch: true})
}

// wantEvents checks the number of events since the last call, and renews the watch after one.
func (c *jvmConsumer) wantEvents(want int) {
	c.t.Helper()
	c.do(jute.OpExists, pathWatch("/"))
	if c.events != want {
		c.t.Fatalf("%s got %d events, want %d", c.id, c.events, want)
	}
	c.events = 0
	if want > 0 {
		c.subscribe()
	}
}

func (c *jvmConsumer) listBrokers() { c.do(jute.OpGetChildren, pathWatch("/brokers/ids")) }

// release performs an attempt up to the read of the view.
func (c *jvmConsumer) release() {
	c.listBrokers()
	c.do(jute.OpGetData, pathWatch(memberList+"/"+c.id))
	for _, p := range c.owned {
		c.do(jute.OpDelete, &jute.PathVersion{Path: fmt.Sprint("/consumers/g/owners/t/", p), Version: -1})
	}
	c.owned = nil
}

func (c *jvmConsumer) partitionsIn(m message) []int {
	_, data, _ := strings.Cut(string(m.body), `"partitions":`)
	var partitions map[int][]int
	if err := json.NewDecoder(strings.NewReader(data)).Decode(&partitions); err != nil {
		c.t.Fatal(err)
	}
	return slices.Sorted(maps.Keys(partitions))
}

func (c *jvmConsumer) readView() []int {
	return c.partitionsIn(c.do(jute.OpGetData, pathWatch("/brokers/topics/t")))
}

func (c *jvmConsumer) claim(partitions []int) {
	for _, p := range partitions {
		c.do(jute.OpCreate, createReq(fmt.Sprint("/consumers/g/owners/t/", p), []byte(c.id+"-0"), jute.FlagEphemeral))
	}
	c.owned = partitions
}

// rebalance performs a whole attempt.
func (c *jvmConsumer) rebalance() {
	c.release()
	if c.claim(c.readView()); len(c.owned) > 0 {
		c.listBrokers()
	}
}

// A new member's first read of its view returns with its share, and no event follows. A later join
// concerns only the member that has not started its fetchers.
func TestMemberViewsFollowTheRebalance(t *testing.T) {
	g := newViewGroup(t)
	a := g.join()
	a.rebalance()
	b := g.join()
	b.release()
	read := b.send(jute.OpGetData, pathWatch("/brokers/topics/t"))
	a.wantEvents(1)
	a.rebalance()
	m := b.next()
	if m.Xid != read || len(b.partitionsIn(m)) != 1 {
		t.Fatal(m)
	}
	b.claim(b.partitionsIn(m))
	b.listBrokers()
	b.wantEvents(0)

	b.subscribe() // as after the event of a topic
	b.release()
	b.claim(b.readView()) // and then its listener throws
	g.awaitProgress(a, state.RebalanceFinished)
	g.awaitProgress(b, state.RebalanceUnfinished)

	g.join().rebalance()
	a.wantEvents(0)
	b.wantEvents(1)
	b.rebalance()
	g.awaitProgress(b, state.RebalanceFinished)
	g.join()
	b.wantEvents(0)
}

// A member that fails twice in its view gets the shared view in its third attempt.
// One that rebalances because of an event does not.
func TestFailedAttemptEndsMemberViews(t *testing.T) {
	g := newViewGroup(t)
	a := g.join()
	a.rebalance()
	b := g.join()
	a.wantEvents(1)
	a.rebalance()
	b.rebalance()
	standby := g.join()
	standby.rebalance()
	standby.subscribe()
	standby.release()
	if got := standby.readView(); len(got) != 0 {
		t.Fatal("its view has the partitions", got)
	}
	standby.release()
	standby.readView()
	standby.release()
	testtool.Eventually(t, time.Minute, func() error {
		if mode, why := g.node.View().AssignedBy("g"); !strings.Contains(why, "g_3 failed to rebalance in a view of its own") {
			return fmt.Errorf("%s: %s", mode, why)
		}
		return nil
	})
	if got := standby.readView(); len(got) != 2 {
		t.Fatal("the shared view has the partitions", got)
	}
}

// A topic that a JVM consumer may not read is absent for it, until it gets the permission.
func TestForbiddenTopicIsAbsentForConsumers(t *testing.T) {
	const path = "/brokers/topics/t"
	for _, permitted := range [][]acl.Need{{group(acl.Read)}, {group(acl.Read), topic(acl.Describe)}} {
		f := newFakeLog(t, 1)
		n := f.coordinated(t, f.coordinate(t), 0)
		g := newACLFixture(t, n.b, n.b, nil)
		f.group(t, g.root)
		g.grant(permitted...)
		c := session(t, g.closed)
		want := map[int]jute.Code{1: jute.NoAuth, 2: jute.OK}[len(permitted)]
		if m, _ := c.call(jute.OpGetData, pathWatch(path)); m.Err != want {
			t.Fatalf("%v, before it registers: %v", permitted, m)
		}
		c.must(jute.OpCreate, createReq(memberList+"/g_1", jvmRegistration("t"), jute.FlagEphemeral))
		if z, _ := n.View().Znode(memberList + "/g_1"); z.Writer == nil {
			t.Error("the coordinator cannot know whose ACLs apply to the member")
		}
		for _, op := range []jute.Op{jute.OpExists, jute.OpGetData} {
			if m, _ := c.call(op, &jute.PathWatch{Path: path, Watch: true}); m.Err != jute.NoNode {
				t.Fatalf("%v, %v: %v", permitted, op, m)
			}
		}
		g.grant(group(acl.Read), topic(acl.Read))
		if e, ok := c.next().event(); !ok || e.Type != jute.NodeCreated || e.Path != path {
			t.Fatal(e)
		}
		c.must(jute.OpGetData, pathWatch(path))
	}
}
