package zkcompat_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// In an aclFixture, g.closed is the address of a server with an authorizer. g.root and g.make write
// without any checks, and g.grant replaces the Kafka ACLs of all users.

// laggingNode can stop applying the log, so that it plans its next write on stale metadata.
type laggingNode struct {
	*fakeNode
	held sync.Mutex
	next chan *statepb.Command // the proposal that ended the hold
}

// endHold commits a command, and then lets the node catch up.
func (n *laggingNode) endHold(_ context.Context, c *statepb.Command) (*statepb.Result, error) {
	r := n.f.apply(c)
	select {
	case n.next <- c:
		n.held.Unlock()
	default:
	}
	n.await(id.Index(r.Index))
	return r, nil
}

// hold stops applying entries until the node's next proposal.
func (n *laggingNode) hold() {
	n.held.Lock()
	n.next = make(chan *statepb.Command, 1)
}

func (f *fakeLog) laggingNode(t *testing.T) *laggingNode {
	t.Helper()
	n := &laggingNode{fakeNode: f.newNode()}
	n.Intercept(n.endHold)
	b, err := zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n, Broker: func() id.BrokerID { return 1 }, Log: slog.New(slog.NewTextHandler(testLog{t}, nil))})
	if err != nil {
		t.Fatal(err)
	}
	n.b = b
	n.applied = func(v *state.View, changes []state.Change) {
		n.held.Lock()
		defer n.held.Unlock()
		b.Applied(v, changes)
	}
	f.join(t, n.fakeNode, 0)
	return n
}

// A write is authorized by the znode's ACL at its position in the log, so a client of a lagging
// node cannot modify a znode that was just created or restricted.
func TestWritesAreAuthorizedInLogOrder(t *testing.T) {
	f := newFakeLog(t, 1)
	lagging := f.laggingNode(t)
	g := newACLFixture(t, f.backend(t), lagging.b, nil)
	client := session(t, g.closed)
	closed := []jute.ACL{{Perms: jute.PermAll, Scheme: "digest", ID: "owner:x"}}
	create := func(path string, list []jute.ACL) {
		g.root.must(jute.OpCreate, &jute.CreateRequest{Path: path, ACL: list})
	}
	remove := func(path string) { g.root.must(jute.OpDelete, &jute.PathVersion{Path: path, Version: -1}) }
	// before runs while the node is up to date, and meanwhile while it lags.
	for what, c := range map[string]struct{ before, meanwhile func(path string) }{
		"created":    {func(string) {}, func(p string) { create(p, closed); create(p+"/x", jute.OpenACL) }},
		"restricted": {func(p string) { create(p, jute.OpenACL); create(p+"/x", jute.OpenACL) }, func(p string) { g.root.must(jute.OpSetACL, &jute.SetACLRequest{Path: p, ACL: closed, Version: -1}) }},
		"recreated":  {func(p string) { create(p, jute.OpenACL) }, func(p string) { remove(p); create(p, closed); create(p+"/x", jute.OpenACL) }},
		"unchanged":  {func(p string) { create(p, jute.OpenACL); create(p+"/x", jute.OpenACL) }, func(p string) { create(p+"/y", closed) }},
		"reopened": {func(p string) { create(p, jute.OpenACL); create(p+"/x", jute.OpenACL) }, func(p string) {
			g.root.must(jute.OpSetACL, &jute.SetACLRequest{Path: p, ACL: closed, Version: -1})
			g.root.must(jute.OpSetACL, &jute.SetACLRequest{Path: p, ACL: jute.OpenACL, Version: -1})
		}},
	} {
		for op, body := range map[jute.Op]func(path string) appender{
			jute.OpCreate:  func(p string) appender { return &jute.CreateRequest{Path: p + "/new", ACL: jute.OpenACL} },
			jute.OpDelete:  func(p string) appender { return &jute.PathVersion{Path: p + "/x", Version: -1} },
			jute.OpSetData: func(p string) appender { return &jute.SetDataRequest{Path: p, Data: []byte("taken"), Version: -1} },
			jute.OpSetACL:  func(p string) appender { return &jute.SetACLRequest{Path: p, ACL: jute.OpenACL, Version: -1} },
		} {
			t.Run(fmt.Sprint(op, " ", what), func(t *testing.T) {
				path := fmt.Sprintf("/%v %s", op, what)
				c.before(path)
				client.must(jute.OpSync, &jute.Path{Path: "/"})
				lagging.hold()
				c.meanwhile(path)
				want := jute.NoAuth
				if what == "unchanged" || what == "reopened" {
					want = jute.OK
				}
				if m, _ := client.call(op, body(path)); m.Err != want {
					t.Errorf("%v, want %v", m.Err, want)
				}
				if len(lagging.next) == 0 {
					t.Fatal("the write was not authorized on stale metadata")
				}
			})
		}
	}
}

// Rejected writes are linearizable too: a lagging node must not reject one based on stale metadata.
func TestStaleNodeRejectsNoValidWrite(t *testing.T) {
	f := newFakeLog(t, 1).raise(t, state.MaxLevel)
	lagging := f.laggingNode(t)
	_, here := serve(t, f.backend(t), nil)
	_, there := serve(t, lagging.b, nil)
	first, second := session(t, here), session(t, there)
	data := []byte(`{"version":1,"config":{}}`)
	for what, c := range map[string]struct {
		dir               string
		before, meanwhile func(path string)
	}{
		"opened": {"/", func(p string) {
			first.must(jute.OpCreate, &jute.CreateRequest{Path: p, ACL: []jute.ACL{{Perms: jute.PermAll &^ 2, Scheme: "world", ID: "anyone"}}}) // no write permission
		}, func(p string) {
			first.must(jute.OpSetACL, &jute.SetACLRequest{Path: p, ACL: jute.OpenACL, Version: -1})
		}},
		"created": {"/config/clients/", func(string) {}, func(p string) { first.must(jute.OpCreate, createReq(p, data, 0)) }},
	} {
		for _, op := range []jute.Op{jute.OpSetData, jute.OpMulti} {
			path := fmt.Sprint(c.dir, what, op)
			c.before(path)
			second.must(jute.OpSync, &jute.Path{Path: "/"})
			lagging.hold()
			c.meanwhile(path)
			set := &jute.SetDataRequest{Path: path, Data: data, Version: -1}
			var body appender = set
			if op == jute.OpMulti {
				body = &jute.Multi{Parts: []jute.Part{{Op: jute.OpSetData, Record: set}}}
			}
			m, _ := second.call(op, body)
			second.must(jute.OpSync, &jute.Path{Path: "/"})
			if n, _ := ztree.New(lagging.View()).Node(path, ztree.Observer{}); m.Err != jute.OK || n.Stat.Version != 1 {
				t.Errorf("%v of a znode that was just %s: %v, and it is at version %d", op, what, m.Err, n.Stat.Version)
			}
		}
	}
}

func TestStaleNodeEnforcesNewRootACL(t *testing.T) {
	f := newFakeLog(t, 1)
	lagging := f.laggingNode(t)
	_, here := serve(t, f.backend(t), nil)
	_, there := serve(t, lagging.b, nil)
	owner, unauthorized := session(t, here), session(t, there)
	lagging.hold()
	owner.must(jute.OpSetACL, &jute.SetACLRequest{Path: "/", ACL: []jute.ACL{{Perms: jute.PermAll, Scheme: "digest", ID: "owner:x"}}, Version: -1})
	if m, _ := unauthorized.call(jute.OpSetACL, &jute.SetACLRequest{Path: "/", ACL: jute.OpenACL, Version: -1}); m.Err != jute.NoAuth {
		t.Error(m)
	}
}

// Revoking a permission while the coordinator holds a claim closes the claimant's session.
func TestRevocationCancelsHeldClaim(t *testing.T) {
	f := newFakeLog(t, 1)
	n := f.node(t, 0)
	h := &holdingCoordinator{n: n, hold: "0", arrived: make(chan string, 1), letGo: make(chan struct{})}
	b, err := zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n, Coordinator: h})
	if err != nil {
		t.Fatal(err)
	}
	n.b = b
	g := newACLFixture(t, b, b, nil)
	g.make("/consumers/g/owners/t", "")
	g.grant(group(acl.Read), topic(acl.Read))
	client := session(t, g.closed)
	client.send(jute.OpCreate, createReq("/consumers/g/owners/t/0", []byte("m-0"), jute.FlagEphemeral))
	<-h.arrived
	g.grant(group(acl.Read))
	if ended, got := client.closed(time.Minute); !ended || len(got) > 0 {
		t.Fatalf("the claim was not canceled: %v", got)
	}
	if _, there := f.view().Session(id.SessionID(client.resp.SessionID)); there {
		t.Error("the session is still open, so the claim could still be granted")
	}
}

// Reconnecting renews a session. An unauthorized client must not keep its claim by reconnecting
// faster than its permissions are checked.
func TestClaimsAreNotKeptByConnectingAgain(t *testing.T) {
	b := newBackend(t)
	g := newACLFixture(t, b, b, func(c *zkcompat.Config) { withUsers(c); c.HandshakeTimeout = time.Hour })
	g.make("/consumers/g/owners/t", "")
	root := session(t, g.closed)
	root.authenticate("root", "r")
	root.create("/consumers/g/owners/t/0", "m-0", jute.FlagEphemeral)
	reconnect := func() (*rawClient, error) {
		c := dialRaw(t, g.closed)
		return c, c.handshake(jute.ConnectRequest{TimeoutMs: 10_000, SessionID: root.resp.SessionID, Password: root.resp.Password})
	}
	leave := func(c *rawClient) {
		_ = c.nc.Close()
		testtool.Eventually(t, time.Minute, func() error {
			if n := g.server.Stats().Connections; n > 0 {
				return fmt.Errorf("%d connections", n)
			}
			return nil
		})
	}
	leave(root)
	// An authorized client may lose a few connections before it authenticates.
	for _, authenticates := range []bool{false, false, true, false, false, true, false, false, false} {
		c, err := reconnect()
		if err != nil {
			t.Fatal(err)
		}
		if authenticates {
			c.authenticate("root", "r")
		}
		leave(c)
	}
	before, _ := b.Sync(t.Context())
	if _, err := reconnect(); err == nil {
		t.Error("a client that never authenticates kept its claim")
	}
	if after, _ := b.Sync(t.Context()); after != before+1 {
		t.Error("its session was renewed")
	}
}

// A persistent registration or claim cannot be revoked and would block a partition forever, so it
// requires Alter on the cluster.
func TestRegistrationsAndClaimsEndWithTheirSession(t *testing.T) {
	b := newBackend(t)
	g := newACLFixture(t, b, b, nil)
	g.make("/consumers/g/ids", "")
	g.make("/consumers/g/owners/t", "")
	g.grant(group(acl.Read), topic(acl.Read))
	c, paths := session(t, g.closed), []string{"/consumers/g/ids/m", "/consumers/g/owners/t/0"}
	for _, path := range paths {
		for _, flags := range []int32{0, jute.FlagSequential} {
			if m, _ := c.call(jute.OpCreate, createReq(path, nil, flags)); m.Err != jute.NoAuth {
				t.Errorf("%s with flags %d: %v", path, flags, m.Err)
			}
			c.wantMulti([]jute.Code{jute.NoAuth}, jute.Part{Op: jute.OpCreate, Record: createReq(path, nil, flags)})
		}
	}
	g.grant(group(acl.Read), topic(acl.Read), onCluster(acl.Alter))
	for _, path := range paths {
		c.create(path, "", 0)
	}
}

// Wildcard consumers list topics only after a watch event, and a topic usually exists before its
// ACL does. An ACL change must therefore fire the watch.
func TestACLChangeFiresTopicListWatch(t *testing.T) {
	b := newBackend(t)
	g := newACLFixture(t, b, b, withUsers)
	g.make("/brokers/topics/t", `{"version":1,"partitions":{"0":[1]}}`)
	c, root := session(t, g.closed), session(t, g.closed)
	root.authenticate("root", "r")
	watch := &jute.PathWatch{Path: "/brokers/topics", Watch: true}
	root.must(jute.OpGetChildren, watch)
	for _, grants := range [][]acl.Need{{topic(acl.Read)}, nil} {
		c.must(jute.OpGetChildren, watch)
		g.grant(grants...)
		m, err := c.tryNext(time.Minute)
		if e, _ := m.event(); err != nil || e != (jute.Event{Type: jute.NodeChildrenChanged, Path: watch.Path}) {
			t.Fatalf("with permissions %v: %+v, %v", grants, e, err)
		}
	}
	if got := root.events(); len(got) > 0 {
		t.Errorf("a client whose visible topics did not change received %v", got)
	}
}

// The group coordinator reserves metadata space for topic filters. Registrations that would bypass
// it are rejected: sequential ephemeral ones, and several in one multi.
func TestFiltersCannotBypassTheCoordinator(t *testing.T) {
	b := newBackend(t)
	g := newACLFixture(t, b, b, nil)
	g.make("/consumers/g/ids", "")
	filter := []byte(`{"version":1,"subscription":{".*":1},"pattern":"white_list"}`)
	if m, _ := g.root.call(jute.OpCreate, createReq("/consumers/g/ids/m", filter, jute.FlagSequential|jute.FlagEphemeral)); m.Err != jute.BadArguments {
		t.Errorf("a sequential one: %v", m.Err)
	}
	part := func(path string) jute.Part {
		return jute.Part{Op: jute.OpCreate, Record: createReq(path, filter, jute.FlagEphemeral)}
	}
	if got := g.root.multi(part("/consumers/g/ids/a"), part("/consumers/g/ids/b")); !slices.Contains(got, jute.BadArguments) {
		t.Errorf("two in a transaction: %v", got)
	}
}

// A topic filter is matched with its last writer's permissions. Otherwise a member could borrow
// another's by overwriting its registration.
func TestFiltersRecordTheirWriter(t *testing.T) {
	filter := []byte(`{"version":1,"subscription":{".*":1},"pattern":"white_list"}`)
	f := newFakeLog(t, 1)
	b := f.backend(t)
	g := newACLFixture(t, b, b, withUsers)
	g.make("/consumers/g/ids", "")
	g.grant(group(acl.Read))
	want := func(path, principal string) {
		t.Helper()
		z, _ := f.view().Znode(path)
		if principal == "" {
			if z.Writer != nil {
				t.Errorf("%s was written by %v", path, z.Writer)
			}
		} else if z.Writer == nil || *z.Writer != (state.Writer{Principal: principal, Host: "127.0.0.1"}) {
			t.Errorf("%s was written by %v, want %s", path, z.Writer, principal)
		}
	}
	const alone, inMulti = "/consumers/g/ids/a", "/consumers/g/ids/b"
	c, root := session(t, g.closed), session(t, g.closed)
	root.authenticate("root", "r")
	root.must(jute.OpCreate, createReq(alone, filter, jute.FlagEphemeral))
	want(alone, "User:root")
	root.wantMulti(nil, jute.Part{Op: jute.OpCreate, Record: createReq(inMulti, filter, jute.FlagEphemeral)})
	want(inMulti, "User:root")
	c.must(jute.OpSetData, &jute.SetDataRequest{Path: alone, Data: filter, Version: -1})
	want(alone, "User:ANONYMOUS")
	c.must(jute.OpSetData, &jute.SetDataRequest{Path: alone, Data: []byte(`{"version":1,"subscription":{"t":1},"pattern":"static"}`), Version: -1})
	want(alone, "User:ANONYMOUS") // a JVM consumer's view depends on its ACLs too
	c.must(jute.OpSetData, &jute.SetDataRequest{Path: alone, Data: []byte("t"), Version: -1})
	want(alone, "")
}
