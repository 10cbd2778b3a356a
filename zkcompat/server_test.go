package zkcompat_test

import (
	"encoding/binary"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestConnect(t *testing.T) {
	b := newBackend(t)
	_, addr := serve(t, b, nil)
	for _, c := range []struct {
		ask, want int32
		ro        bool
	}{{1000, 4000, false}, {6000, 6000, true}, {100_000, 40_000, true}, {-5, 4000, false}} {
		got := connect(t, addr, jute.ConnectRequest{TimeoutMs: c.ask, Password: make([]byte, 16), HasReadOnly: c.ro}).resp
		if got.TimeoutMs != c.want || got.HasReadOnly != c.ro || len(got.Password) != 16 || got.SessionID == 0 || got.SessionID == -1 {
			t.Errorf("asked %+v: %+v", c, got)
		}
	}
}

// A reconnect resumes a session or reports its expiry. A wrong password does not affect the session.
func TestReconnect(t *testing.T) {
	f := newFakeLog(t, 1)
	b := f.backend(t)
	_, addr := serve(t, b, nil)
	_, other := serve(t, b, nil) // another node
	a := session(t, addr)
	a.create("/e", "x", jute.FlagEphemeral)
	old := a.resp
	_ = a.nc.Close()

	bad := jute.ConnectRequest{SessionID: old.SessionID, Password: append([]byte{old.Password[0] ^ 1}, old.Password[1:]...)}
	for range 2 {
		r := dialRaw(t, other)
		if err := r.handshake(bad); err != nil || r.resp.SessionID != 0 || r.resp.TimeoutMs != 0 || len(r.resp.Password) != 16 || r.resp.HasReadOnly {
			t.Fatalf("%+v, %v", r.resp, err)
		}
		if closed, _ := r.closed(time.Minute); !closed {
			t.Fatal("a refused connection stays open")
		}
	}
	a = connect(t, other, jute.ConnectRequest{SessionID: old.SessionID, Password: old.Password, TimeoutMs: 10_000})
	if a.resp.SessionID != old.SessionID {
		t.Fatalf("%+v", a.resp)
	}
	a.must(jute.OpExists, &jute.PathWatch{Path: "/e"})

	// The newest attachment wins, on the same node and from another.
	for _, at := range []string{other, addr} {
		n := connect(t, at, jute.ConnectRequest{SessionID: old.SessionID, Password: old.Password, TimeoutMs: 10_000})
		if closed, _ := a.closed(time.Minute); !closed {
			t.Fatal("the older connection of a session stays open")
		}
		n.must(jute.OpSetData, &jute.SetDataRequest{Path: "/e", Version: -1})
		a = n
	}
	row, _ := f.view().Session(id.SessionID(old.SessionID))
	f.apply(&statepb.Command{Body: &statepb.Command_ExpireSessions{ExpireSessions: &statepb.ExpireSessions{
		Sessions: []*statepb.CloseSession{{Session: old.SessionID, AttachEpoch: row.AttachEpoch}}}}})
	if closed, _ := a.closed(time.Minute); !closed {
		t.Fatal("an expired session's connection stays open")
	}
	r := dialRaw(t, addr)
	if err := r.handshake(jute.ConnectRequest{SessionID: old.SessionID, Password: old.Password}); err != nil || r.resp.SessionID != 0 {
		t.Fatalf("%+v, %v", r.resp, err)
	}
}

// A client that has seen a newer zxid waits up to AheadWait for the node to catch up.
func TestClientAhead(t *testing.T) {
	b := newBackend(t)
	_, shortWait := serve(t, b, func(c *zkcompat.Config) { c.AheadWait = 300 * time.Millisecond })
	_, addr := serve(t, b, func(c *zkcompat.Config) { c.AheadWait = time.Minute })
	a := session(t, addr)
	a.create("/a", "", 0)
	seen := a.must(jute.OpExists, &jute.PathWatch{Path: "/a"}).Zxid
	c := dialRaw(t, shortWait)
	if err := c.handshake(jute.ConnectRequest{LastZxidSeen: seen + 1000}); err == nil {
		t.Fatal("a client ahead of the node was served")
	}
	c = dialRaw(t, addr)
	ok := make(chan error, 1)
	go func() { ok <- c.handshake(jute.ConnectRequest{LastZxidSeen: seen + 2}) }()
	a.create("/b", "", 0)
	a.create("/c", "", 0)
	if err := <-ok; err != nil {
		t.Fatal("the node caught up, but:", err)
	}
}

// A blocked request delays later requests, but not pings and events. Disconnecting cancels it.
func TestParkedHead(t *testing.T) {
	hold := make(chan struct{})
	parked := make(chan struct{}, 8)
	b := newBlockingBackend(t, func(c *statepb.Command) <-chan struct{} {
		if c.GetCreateZnode().GetPath() == "/held" {
			parked <- struct{}{}
			return hold
		}
		return nil
	})
	s, addr := serve(t, b, nil)
	a, other := session(t, addr), session(t, addr)
	other.create("/n", "", 0)
	a.must(jute.OpGetData, &jute.PathWatch{Path: "/n", Watch: true})
	held := a.send(jute.OpCreate, &jute.CreateRequest{Path: "/held", ACL: jute.OpenACL})
	behind := a.send(jute.OpExists, &jute.PathWatch{Path: "/held"})
	<-parked
	for range 3 {
		a.sendXid(jute.XidPing, jute.OpPing, nil)
		if m := a.next(); m.Xid != jute.XidPing {
			t.Fatal(m)
		}
	}
	other.must(jute.OpSetData, &jute.SetDataRequest{Path: "/n", Version: -1})
	if e, ok := a.next().event(); !ok || e != (jute.Event{Type: jute.NodeDataChanged, Path: "/n"}) {
		t.Fatal(e, ok)
	}
	close(hold)
	if m := a.next(); m.Xid != held || m.Err != jute.OK {
		t.Fatal(m)
	}
	if m := a.next(); m.Xid != behind || m.Err != jute.OK {
		t.Fatal(m)
	}

	hold = make(chan struct{}) // never closed
	a.send(jute.OpCreate, &jute.CreateRequest{Path: "/held", ACL: jute.OpenACL})
	<-parked
	_ = a.nc.Close()
	for s.Stats().Connections > 1 { // the connection ends once the blocked request is canceled
		time.Sleep(time.Millisecond)
	}
}

// The server stops reading from a client whose queue is full.
func TestBackPressure(t *testing.T) {
	hold := make(chan struct{})
	b := newBlockingBackend(t, func(*statepb.Command) <-chan struct{} { return hold })
	s, addr := serve(t, b, func(c *zkcompat.Config) {
		c.MaxQueuedBytes, c.MaxBorrowed, c.Clock = 800, 800, &bootClock{at: time.Hour}
	})
	a := session(t, addr)
	const n = 20_000
	var wg sync.WaitGroup
	wg.Go(func() {
		a.send(jute.OpDelete, &jute.PathVersion{Path: "/none", Version: -1})
		for range n {
			a.send(jute.OpExists, &jute.PathWatch{Path: "/"})
		}
	})
	time.Sleep(100 * time.Millisecond)
	if got := s.Stats().Received; got > 20 {
		t.Errorf("%d requests were read while the first was blocked", got)
	}
	close(hold)
	for i := range int32(n + 1) {
		if m := a.next(); m.Xid != i+1 {
			t.Fatalf("reply %d has xid %d", i, m.Xid)
		}
	}
	wg.Wait()
}

// A client that reads no responses is disconnected after TakeTimeout.
func TestClientThatNeverReads(t *testing.T) {
	s, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.TakeTimeout = 300 * time.Millisecond })
	c := session(t, addr)
	c.create("/large", strings.Repeat("x", 900_000), 0)
	for range 50 {
		c.send(jute.OpGetData, &jute.PathWatch{Path: "/large"})
	}
	for end := time.Now().Add(20 * time.Second); s.Stats().Connections > 0; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the client is still connected")
		}
	}
}

func TestWatchRules(t *testing.T) {
	b := newBackend(t)
	_, addr := serve(t, b, nil)
	a, w := session(t, addr), session(t, addr)
	expect := func(what string, c *rawClient, want ...jute.Event) {
		t.Helper()
		m, got := c.call(jute.OpSync, &jute.Path{Path: "/"})
		if m.Err != jute.OK || len(got) != len(want) {
			t.Fatalf("%s: events %v, want %v", what, got, want)
		}
		for i := range want {
			if got[i] != want[i] {
				t.Fatalf("%s: events %v, want %v", what, got, want)
			}
		}
	}
	a.create("/d", "", 0)
	a.create("/d/x", "", 0)
	child := &jute.PathWatch{Path: "/d", Watch: true}
	// Only a direct child fires a child watch, and only once.
	w.must(jute.OpGetChildren, child)
	a.must(jute.OpSetData, &jute.SetDataRequest{Path: "/d/x", Version: -1})
	expect("setData of a child", w)
	a.create("/d/x/y", "", 0)
	expect("grandchild", w)
	a.create("/d/z", "", 0)
	expect("child", w, jute.Event{Type: jute.NodeChildrenChanged, Path: "/d"})
	a.create("/d/zz", "", 0)
	expect("second child", w)
	// On a missing znode, exists sets a watch; getData and getChildren do not.
	for op, want := range map[jute.Op]bool{jute.OpExists: true, jute.OpGetData: false, jute.OpGetChildren2: false} {
		if m, _ := w.call(op, &jute.PathWatch{Path: "/late", Watch: true}); m.Err != jute.NoNode {
			t.Fatal(m)
		}
		a.create("/late", "", 0)
		if want {
			expect(op.String(), w, jute.Event{Type: jute.NodeCreated, Path: "/late"})
		} else {
			expect(op.String(), w)
		}
		a.must(jute.OpDelete, &jute.PathVersion{Path: "/late", Version: -1})
	}
	// A session with both watches gets one deletion event, followed by the parent's event.
	w.must(jute.OpGetData, &jute.PathWatch{Path: "/d/z", Watch: true})
	w.must(jute.OpGetChildren, &jute.PathWatch{Path: "/d/z", Watch: true})
	w.must(jute.OpGetChildren, child)
	a.must(jute.OpDelete, &jute.PathVersion{Path: "/d/z", Version: -1})
	expect("delete", w, jute.Event{Type: jute.NodeDeleted, Path: "/d/z"}, jute.Event{Type: jute.NodeChildrenChanged, Path: "/d"})
	// setACL fires nothing.
	w.must(jute.OpGetData, &jute.PathWatch{Path: "/d/x", Watch: true})
	a.must(jute.OpSetACL, &jute.SetACLRequest{Path: "/d/x", ACL: jute.OpenACL, Version: -1})
	expect("setACL", w)
}

// MaxWatchBytes bounds watched paths across connections. Only the client that uses the most is evicted.
func TestWatchesShareABoundOfMemory(t *testing.T) {
	s, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.MaxWatchBytes = 8 << 20 })
	normal := session(t, addr)
	for i := range 100 {
		normal.call(jute.OpExists, &jute.PathWatch{Path: "/controller" + strconv.Itoa(i), Watch: true})
	}
	long := strings.Repeat("x", 900_000)
	for _, arm := range []func(c *rawClient, path string) int32{
		func(c *rawClient, path string) int32 {
			return c.send(jute.OpExists, &jute.PathWatch{Path: path, Watch: true})
		},
		func(c *rawClient, path string) int32 {
			return c.send(jute.OpSetWatches, &jute.SetWatches{Exist: []string{path}})
		},
	} {
		greedy, disconnected := session(t, addr), false
		for i := 0; i < 100 && !disconnected; i++ {
			arm(greedy, "/"+strconv.Itoa(i)+long)
			_, err := greedy.tryNext(time.Minute)
			disconnected = err != nil
			if held := s.Stats().WatchBytes; held > 8<<20 {
				t.Fatalf("watches hold %d bytes", held)
			}
		}
		if !disconnected {
			t.Error("a client that watches 90 MB of paths was not disconnected")
		}
	}
	normal.must(jute.OpExists, &jute.PathWatch{Path: "/", Watch: true})
	if n := s.Stats().Watches; n != 101 {
		t.Errorf("%d watches are left, want 101", n)
	}
}

// authorizationPause blocks a request in the middle of its work: at a chosen check of a permission, it sends on
// begun and then waits for end. The server consults Config.KafkaAuthenticates for each check of an anonymous client.
type authorizationPause struct {
	checksLeft atomic.Int32 // the check that takes this to 0 blocks
	begun, end chan struct{}
}

func newAuthorizationPause() *authorizationPause {
	return &authorizationPause{begun: make(chan struct{}), end: make(chan struct{})}
}

func (p *authorizationPause) configure(c *zkcompat.Config) {
	c.Authorizer = authorizer.New(acl.Policy{SuperUsers: []string{authorizer.Anonymous}}, slog.New(slog.DiscardHandler))
	c.KafkaAuthenticates = func(*state.View) bool {
		if p.checksLeft.Add(-1) == 0 {
			p.begun <- struct{}{}
			<-p.end
		}
		return false
	}
}

// Counting a large subtree must not block metadata updates.
func TestCountingDoesNotBlockWrites(t *testing.T) {
	pause := newAuthorizationPause()
	_, addr := serve(t, newBackend(t), pause.configure)
	t.Cleanup(func() { close(pause.end) })
	a, other := session(t, addr), session(t, addr)
	pause.checksLeft.Store(2) // the first is for /brokers, and the second for a child
	asked := a.send(jute.OpDescendants, &jute.Path{Path: "/brokers"})
	<-pause.begun
	other.create("/x", "", 0)
	pause.end <- struct{}{}
	if m := a.next(); m.Xid != asked || m.Err != jute.OK {
		t.Error(m)
	}
}

// Listing children must not block updates either. A concurrent change's event must follow the
// response, because client libraries register the watch only then.
func TestListingDoesNotBlockWrites(t *testing.T) {
	pause := newAuthorizationPause()
	_, addr := serve(t, newBackend(t), pause.configure)
	t.Cleanup(func() { close(pause.end) })
	slow, other := session(t, addr), session(t, addr)
	other.create("/large", "", 0)
	other.create("/large/a", "", 0)
	for _, op := range []jute.Op{jute.OpGetChildren, jute.OpGetChildren2} {
		pause.checksLeft.Store(2) // the first precedes the watch, and the second the listing
		asked := slow.send(op, &jute.PathWatch{Path: "/large", Watch: true})
		<-pause.begun
		other.create("/large/b", "", 0)
		other.must(jute.OpDelete, &jute.PathVersion{Path: "/large/b", Version: -1})
		pause.end <- struct{}{}
		m := slow.next()
		d := jute.NewDecoder(m.body)
		if names := d.Strings(); m.Xid != asked || m.Err != jute.OK || !slices.Equal(names, []string{"a"}) {
			t.Errorf("%v: %v, %q", op, m, names)
		}
		if e, ok := slow.next().event(); !ok || e.Path != "/large" {
			t.Errorf("%v: %v instead of an event", op, e)
		}
	}
}

// setWatches fires each event that the client missed while disconnected exactly once.
func TestSetWatches(t *testing.T) {
	b := newBackend(t)
	_, addr := serve(t, b, nil)
	a, w := session(t, addr), session(t, addr)
	for _, p := range []string{"/ids", "/t", "/same"} {
		a.create(p, "", 0)
	}
	for change := range 2 {
		seen := w.must(jute.OpExists, &jute.PathWatch{Path: "/"}).Zxid
		_ = w.nc.Close()
		if change == 0 {
			a.create("/ids/c", "", 0)
			a.must(jute.OpSetData, &jute.SetDataRequest{Path: "/t", Version: -1})
			a.create("/new", "", 0)
		}
		w = connect(t, addr, jute.ConnectRequest{SessionID: w.resp.SessionID, Password: w.resp.Password, LastZxidSeen: seen})
		w.sendXid(-8, jute.OpSetWatches, &jute.SetWatches{RelativeZxid: seen, Data: []string{"/t", "/same", "/nothing"},
			Exist: []string{"/new", "/none"}, Child: []string{"/ids", "/same"}})
		var got []jute.Event
		for {
			m := w.next()
			e, ok := m.event()
			if !ok {
				if m.Xid != -8 || m.Err != jute.OK || len(m.body) != 0 {
					t.Fatal(m)
				}
				break
			}
			got = append(got, e)
		}
		want := []jute.Event{{Type: jute.NodeDataChanged, Path: "/t"}, {Type: jute.NodeDeleted, Path: "/nothing"},
			{Type: jute.NodeCreated, Path: "/new"}, {Type: jute.NodeChildrenChanged, Path: "/ids"}}
		if change == 1 {
			want = []jute.Event{{Type: jute.NodeDeleted, Path: "/nothing"}, {Type: jute.NodeCreated, Path: "/new"}}
		}
		if len(got) != len(want) {
			t.Fatalf("got %v, want %v", got, want)
		}
		for i := range want {
			if got[i] != want[i] {
				t.Fatalf("got %v, want %v", got, want)
			}
		}
	}
	a.create("/none", "", 0)
	a.create("/same/x", "", 0)
	if e, ok := w.next().event(); !ok || e.Type != jute.NodeCreated || e.Path != "/none" {
		t.Fatal(e)
	}
	if e, ok := w.next().event(); !ok || e.Type != jute.NodeChildrenChanged || e.Path != "/same" {
		t.Fatal(e)
	}
}

// Changes to a znode that a session reads from a generation fire one event, when the next is published.
func TestEventsWithinAGenerationMerge(t *testing.T) {
	g := newMeteredGroup(t)
	w := g.join(1, nil)[0]
	register := func(name string) {
		session(t, g.addr).create(memberList+"/"+name, string(jvmRegistration("t")), jute.FlagEphemeral)
	}
	for _, name := range []string{"a", "b", "c"} {
		register(name)
	}
	if _, ev := w.call(jute.OpSync, &jute.Path{}); len(ev) != 0 {
		t.Fatal("an event was sent before the next generation:", ev)
	}
	g.publish(2, "a", "b", "c", "m0")
	if _, ev := w.call(jute.OpSync, &jute.Path{}); len(ev) != 1 || ev[0].Type != jute.NodeChildrenChanged {
		t.Fatal("three changes became", ev)
	}
	// Leaving the group fires the events that were withheld.
	w.must(jute.OpGetChildren, &jute.PathWatch{Path: memberList, Watch: true})
	register("d")
	g.tool.must(jute.OpDelete, &jute.PathVersion{Path: memberList + "/m0", Version: -1})
	if _, ev := w.call(jute.OpSync, &jute.Path{}); len(ev) != 1 || ev[0].Type != jute.NodeChildrenChanged {
		t.Fatal("events after leaving the group:", ev)
	}
}

// setWatches fires for a generation published during the disconnection, even if the znode changed earlier.
func TestMissedGenerationFiresWatches(t *testing.T) {
	const topic = "/brokers/topics/t"
	g := newMeteredGroup(t)
	w := session(t, g.addr)
	w.create(memberList+"/m", string(jvmRegistration("t")), jute.FlagEphemeral)
	g.tool.create("/later", "", 0)
	g.publish(1, "m")
	since := int64(g.log.view().ZXID())
	watched := func(zxid int64) *jute.SetWatches {
		return &jute.SetWatches{RelativeZxid: zxid, Data: []string{topic}, Child: []string{topic}}
	}
	if _, ev := w.call(jute.OpSetWatches, watched(since-1)); len(ev) != 2 || ev[0].Type != jute.NodeDataChanged || ev[1].Type != jute.NodeChildrenChanged {
		t.Errorf("got events %v, want data and children changed", ev)
	}
	if _, ev := w.call(jute.OpSetWatches, watched(since)); len(ev) != 0 {
		t.Errorf("events fired again: %v", ev)
	}
}

// After a snapshot, every watch is compared with the new tree.
func TestReset(t *testing.T) {
	f := newFakeLog(t, 1)
	n := f.node(t, 0)
	_, addr := serve(t, n.b, nil)
	a := session(t, addr)
	a.create("/a", "", 0)
	a.create("/b", "", 0)
	a.create("/gone", "", 0)
	for _, p := range []string{"/a", "/b", "/gone"} {
		a.must(jute.OpGetData, &jute.PathWatch{Path: p, Watch: true})
	}
	_, _ = a.call(jute.OpExists, &jute.PathWatch{Path: "/new", Watch: true})
	f.installSnapshot(n, func() {
		for _, c := range []*statepb.Command{
			{Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{Path: "/b", Version: -1}}},
			{Body: &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{Path: "/gone", Version: -1}}},
			{Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: "/new"}}},
		} {
			if r := f.apply(c); r.Code != statepb.Code_OK {
				t.Fatal(r)
			}
		}
	})
	_, ev := a.call(jute.OpSync, &jute.Path{})
	got := map[jute.Event]bool{}
	for _, e := range ev {
		got[e] = true
	}
	if len(ev) != 3 || !got[jute.Event{Type: jute.NodeDataChanged, Path: "/b"}] || !got[jute.Event{Type: jute.NodeDeleted, Path: "/gone"}] ||
		!got[jute.Event{Type: jute.NodeCreated, Path: "/new"}] {
		t.Fatal(ev)
	}
}

// bootClock is a manual clock, advanced by add.
type bootClock struct {
	mu sync.Mutex
	at time.Duration
}

func (c *bootClock) Now() time.Time { return time.Now() }
func (c *bootClock) Boot() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.at
}
func (c *bootClock) add(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at += d
}

// Clients are answered only while the leader acknowledges touch reports. Without, answers wait, and after a third of the timeout the connection is closed.
func TestPingGate(t *testing.T) {
	clk := &bootClock{at: time.Hour}
	s, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.IgnoreLeaderContact, c.Clock = false, clk })
	short := connect(t, addr, jute.ConnectRequest{TimeoutMs: 6000})
	long := connect(t, addr, jute.ConnectRequest{TimeoutMs: 30_000})
	ping := func(c *rawClient) {
		t.Helper()
		c.sendXid(jute.XidPing, jute.OpPing, nil)
		if m := c.next(); m.Xid != jute.XidPing {
			t.Fatal(m)
		}
	}
	clk.add(lease.AnswersFor)
	ping(short)
	r := s.Touches()
	if len(r.All()) != 2 {
		t.Fatal(r)
	}
	s.AckTouches(r)
	clk.add(time.Millisecond)
	if r := s.Touches(); len(r.All()) != 1 && len(r.All()) != 0 {
		t.Fatal("silent sessions were reported as active:", r)
	}
	s.AckTouches(s.Touches())
	clk.add(lease.AnswersFor + time.Millisecond)
	short.sendXid(jute.XidPing, jute.OpPing, nil)
	short.send(jute.OpExists, &jute.PathWatch{Path: "/"})
	awaitReceived(t, s, 3)
	if r := s.Touches(); len(r.All()) != 1 || r.All()[0] != id.SessionID(short.resp.SessionID) {
		t.Fatal(r)
	}
	long.sendXid(jute.XidPing, jute.OpPing, nil)
	awaitReceived(t, s, 4)
	clk.add(2 * time.Second)
	if closed, got := short.closed(time.Minute); !closed || len(got) > 0 {
		t.Fatalf("no report was acknowledged for a third of the timeout: closed %v, answered %v", closed, got)
	}
	s.AckTouches(s.Touches())
	if m := long.next(); m.Xid != jute.XidPing {
		t.Fatal(m)
	}
}

// A ping just before expiry gets no response, because its report may reach the Raft leader too late.
func TestLatePing(t *testing.T) {
	clk := &bootClock{at: time.Hour}
	s, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.IgnoreLeaderContact, c.Clock = false, clk })
	steady, late, overdue := connect(t, addr, jute.ConnectRequest{TimeoutMs: 6000}), connect(t, addr, jute.ConnectRequest{TimeoutMs: 6000}), connect(t, addr, jute.ConnectRequest{TimeoutMs: 6000})
	pass := func(seconds int) {
		t.Helper()
		for range seconds {
			clk.add(time.Second)
			s.AckTouches(s.Touches())
			steady.sendXid(jute.XidPing, jute.OpPing, nil)
			if m := steady.next(); m.Xid != jute.XidPing {
				t.Fatal(m)
			}
		}
	}
	refused := func(c *rawClient) {
		t.Helper()
		c.sendXid(jute.XidPing, jute.OpPing, nil)
		if closed, got := c.closed(20 * time.Second); !closed || len(got) > 0 {
			t.Fatalf("closed %v, answered %v", closed, got)
		}
	}
	pass(6)
	refused(late)
	pass(2)
	overdue.events() // this request may be reported after the leader decided on expiry
	pass(1)
	refused(overdue)
}

// Malformed frames close only their own connection.
func TestBadInput(t *testing.T) {
	t.Parallel()
	s, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.HandshakeTimeout = 5 * time.Second })
	good := session(t, addr)
	for name, b := range map[string][]byte{
		"garbage":          []byte("GET / HTTP/1.1\r\n\r\n"),
		"two gigabytes":    {0x7f, 0xff, 0xff, 0xff, 1, 2, 3},
		"negative":         {0xff, 0xff, 0xff, 0xff},
		"empty":            {0, 0, 0, 0},
		"short connect":    {0, 0, 0, 3, 1, 2, 3},
		"password of 1 GB": append([]byte{0, 0, 0, 28}, append(make([]byte, 24), 0x3f, 0xff, 0xff, 0xff)...),
		"incomplete frame": {0, 0, 0, 44, 0, 0},
	} {
		c := dialRaw(t, addr)
		_, _ = c.nc.Write(b)
		if closed, got := c.closed(time.Minute); !closed || len(got) > 0 {
			t.Errorf("%s: closed %v, answered %v", name, closed, got)
		}
	}
	c := session(t, addr)
	c.write([]byte{1, 2, 3})
	if closed, _ := c.closed(time.Minute); !closed {
		t.Error("a request without a header leaves the connection open")
	}
	c = session(t, addr)
	_, _ = c.nc.Write(binary.BigEndian.AppendUint32(nil, jute.MaxFrame+1))
	if closed, _ := c.closed(time.Minute); !closed {
		t.Error("a frame over the limit leaves the connection open")
	}
	// A truncated body fails only its request.
	for _, op := range []jute.Op{jute.OpCreate, jute.OpDelete, jute.OpExists, jute.OpGetData, jute.OpSetData, jute.OpGetACL,
		jute.OpSetACL, jute.OpGetChildren, jute.OpGetChildren2, jute.OpSync, jute.OpSetWatches, jute.OpSASL, jute.OpCreate2, jute.OpDescendants,
		jute.OpEphemerals, jute.OpCheckWatches, jute.OpDropWatches, jute.OpMulti, jute.OpMultiRead, jute.OpAddWatch, jute.OpSetWatches2,
		jute.OpContainer, jute.OpCreateTTL, jute.OpDropUnowned} {
		if m, _ := good.call(op, rawBody{0, 0}); m.Err != jute.MarshallingError {
			t.Errorf("%v with a truncated body: %v", op, m.Err)
		}
	}
	for _, op := range []jute.Op{jute.OpCheck, 77, -3} {
		if m, _ := good.call(op, nil); m.Err != jute.Unimplemented {
			t.Errorf("%v: %v", op, m.Err)
		}
	}
	good.create("/still", "", 0)
	if st := s.Stats(); st.Sessions > 3 {
		t.Errorf("%+v", st)
	}
}

type rawBody []byte

func (r rawBody) Append(b []byte) []byte { return append(b, r...) }

// A chroot is an alias of the root in requests, responses and events.
func TestChroot(t *testing.T) {
	_, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.Chroots = []string{"/kafka"} })
	a, w := session(t, addr), session(t, addr)
	w.must(jute.OpExists, &jute.PathWatch{Path: "/kafka"})
	w.must(jute.OpGetData, &jute.PathWatch{Path: "/kafka/brokers/ids/1"})
	w.must(jute.OpGetChildren, &jute.PathWatch{Path: "/kafka", Watch: true})
	if got := w.create("/kafka/consumers/g", "", 0); got != "/kafka/consumers/g" {
		t.Fatal(got)
	}
	w.must(jute.OpGetChildren, &jute.PathWatch{Path: "/kafka/consumers/g", Watch: true})
	w.must(jute.OpGetChildren, &jute.PathWatch{Path: "/consumers/g", Watch: true})
	if got := a.create("/kafka/consumers/g/s-", "", jute.FlagSequential); got != "/kafka/consumers/g/s-0000000000" {
		t.Fatal(got)
	}
	paths := map[string]bool{}
	for range 2 {
		e, ok := w.next().event()
		if !ok || e.Type != jute.NodeChildrenChanged {
			t.Fatal(e)
		}
		paths[e.Path] = true
	}
	if !paths["/kafka/consumers/g"] || !paths["/consumers/g"] {
		t.Fatal(paths)
	}
	a.must(jute.OpExists, &jute.PathWatch{Path: "/consumers/g/s-0000000000"})
	a.create("/kafkaesque", "", 0)
	if e, ok := w.next().event(); !ok || e.Path != "/kafka" {
		t.Fatal(e)
	}
	seen := w.must(jute.OpGetData, &jute.PathWatch{Path: "/kafka/consumers/g", Watch: true}).Zxid
	a.must(jute.OpSetData, &jute.SetDataRequest{Path: "/consumers/g", Version: -1})
	if e, ok := w.next().event(); !ok || e.Path != "/kafka/consumers/g" {
		t.Fatal(e)
	}
	w.send(jute.OpSetWatches, &jute.SetWatches{RelativeZxid: seen, Data: []string{"/kafka/consumers/g"}, Exist: []string{"/kafka/new"}})
	if e, ok := w.next().event(); !ok || e != (jute.Event{Type: jute.NodeDataChanged, Path: "/kafka/consumers/g"}) {
		t.Fatal(e)
	}
	w.next()
	a.create("/new", "", 0)
	if e, ok := w.next().event(); !ok || e != (jute.Event{Type: jute.NodeCreated, Path: "/kafka/new"}) {
		t.Fatal(e)
	}
}

// FuzzRequests sends any operation with any body: an answer or a closed connection, never a panic, and others are served.
func FuzzRequests(f *testing.F) {
	for op, rec := range map[jute.Op]appender{
		jute.OpCreate: createReq("/a", []byte("x"), 3), jute.OpDelete: &jute.PathVersion{Path: "/a", Version: -1},
		jute.OpGetData: &jute.PathWatch{Path: "/a", Watch: true}, jute.OpSetACL: &jute.SetACLRequest{Path: "/a", ACL: jute.OpenACL},
		jute.OpSetWatches: &jute.SetWatches{Data: []string{"/a"}, Child: []string{"/"}}, jute.OpAuth: &jute.AuthRequest{Scheme: "digest"},
		jute.OpClose: rawBody{}, jute.OpPing: rawBody{}, jute.OpAddWatch: &jute.PathKind{Path: "/", Kind: 1},
		jute.OpContainer: createReq("/c", nil, 4), jute.OpCreateTTL: ttlReq("/ttl", jute.FlagTTL, 1),
		jute.OpMulti:     &jute.Multi{Parts: []jute.Part{creates("/a", "x", 0), sets("/a", "y"), checks("/a", 1), removes("/a")}},
		jute.OpMultiRead: &jute.Multi{Parts: []jute.Part{{Op: jute.OpGetData, Record: &jute.PathWatch{Path: "/"}}}},
	} {
		f.Add(int32(op), rec.Append(nil))
	}
	_, addr := serve(f, newFakeLog(f, 2).raise(f, state.MaxLevel).backend(f), func(c *zkcompat.Config) { c.Chroots = []string{"/k"} })
	f.Fuzz(func(t *testing.T, op int32, body []byte) {
		c := session(t, addr)
		c.sendXid(1, jute.Op(op), rawBody(body))
		if m, err := c.tryNext(time.Minute); err == nil && jute.Op(op) != jute.OpClose && m.Err != jute.AuthFailed {
			c.send(jute.OpClose, nil)
		}
		_ = c.nc.Close()
		good := session(t, addr)
		good.must(jute.OpExists, &jute.PathWatch{Path: "/brokers/ids/1"})
		good.must(jute.OpClose, nil)
	})
}

// TestCompatibilityTable keeps docs/COMPATIBILITY.md equal to what the server answers.
func TestCompatibilityTable(t *testing.T) {
	text, err := os.ReadFile("../docs/COMPATIBILITY.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, ok := strings.Cut(string(text), "## ZooKeeper protocol")
	if !ok {
		t.Fatal("docs/COMPATIBILITY.md has no section on the ZooKeeper protocol")
	}
	listed := map[jute.Op]bool{}
	for _, m := range regexp.MustCompile(`(?m)^\| (-?\d+) \| (\w+) \|`).FindAllStringSubmatch(section, -1) {
		n, _ := strconv.Atoi(m[1])
		if op := jute.Op(n); op.String() != m[2] {
			t.Errorf("op %d is %v, the table has %s", n, op, m[2])
		}
		listed[jute.Op(n)] = true
	}
	_, addr := serve(t, newBackend(t), withUsers)
	for op := jute.Op(-20); op < 130; op++ {
		c := session(t, addr)
		c.sendXid(7, op, nil)
		m, err := c.tryNext(time.Minute)
		if served := err == nil && m.Err != jute.Unimplemented; served != listed[op] {
			t.Errorf("%v is served: %v, listed: %v (%v)", op, served, listed[op], err)
		}
		_ = c.nc.Close()
	}
}
