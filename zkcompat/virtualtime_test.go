package zkcompat_test

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// virtualNode is a server on an in-memory network, for tests in virtual time. A test can intercept
// what it sends to the metadata log and to the group coordinator.
type virtualNode struct {
	*fakeNode
	t       *testing.T
	server  *zkcompat.Server
	log     testtool.Log
	process *memnet.Process
	addr    string

	coordinator testtool.Proposer[*statepb.Command, *statepb.Result]
}

// interceptor returns the outcome of a command, or nil and nil to have it applied.
type interceptor func(context.Context, *statepb.Command) (*statepb.Result, error)

// nodeOptions configures a virtualNode. All fields are optional.
type nodeOptions struct {
	server   func(*zkcompat.Config)
	backend  func(*zkcompat.BackendConfig)
	listener func(net.Listener) net.Listener
}

// inVirtualTime runs f as a subtest, on a new node.
func inVirtualTime(t *testing.T, name string, o nodeOptions, f func(*testing.T, *virtualNode)) {
	t.Run(name, func(t *testing.T) { onVirtualNode(t, o, f) })
}

func onVirtualNode(t *testing.T, o nodeOptions, f func(*testing.T, *virtualNode)) {
	synctest.Test(t, func(t *testing.T) { f(t, newVirtualNode(t, o)) })
}

func newVirtualNode(t *testing.T, o nodeOptions) *virtualNode {
	f := newFakeLog(t, 1).raise(t, state.MaxLevel)
	n := &virtualNode{fakeNode: f.newNode(), t: t}
	n.coordinator.Commit = n.admit
	backend := zkcompat.BackendConfig{Proposer: n, Views: n, Coordinator: n}
	if o.backend != nil {
		o.backend(&backend)
	}
	n.b = must(zkcompat.NewBackend(backend))
	f.join(t, n.fakeNode, 0)

	cfg := zkcompat.Config{Backend: n.b, IgnoreLeaderContact: true, Clock: synctest.NewClock(), Log: slog.New(slog.NewTextHandler(&n.log, nil))}
	if o.server != nil {
		o.server(&cfg)
	}
	n.server = must(zkcompat.New(cfg))
	n.process = memnet.New().AddHost(netip.MustParseAddr("127.0.0.1")).Start()
	l := must(n.process.Listen(":2181"))
	n.addr = l.Addr().String()
	if o.listener != nil {
		l = o.listener(l)
	}
	done := make(chan error, 1)
	go func() { done <- n.server.Serve(t.Context(), l) }()
	t.Cleanup(func() {
		err := <-done
		if err != nil {
			t.Error("Serve:", err)
		}
		time.Sleep(time.Minute) // the backend's timers end
	})
	synctest.Wait()
	return n
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (n *virtualNode) interceptProposals(f interceptor) { n.Intercept(f.before(n.Commit)) }

func (n *virtualNode) interceptCoordinator(f interceptor) {
	n.coordinator.Intercept(f.before(n.coordinator.Commit))
}

// before returns a function that passes to commit the commands for which f has no outcome. f may be nil.
func (f interceptor) before(commit interceptor) interceptor {
	if f == nil {
		return nil
	}
	return func(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
		if r, err := f(ctx, c); r != nil || err != nil {
			return r, err
		}
		return commit(ctx, c)
	}
}

// Do implements zkcompat.Coordinator.
func (n *virtualNode) Do(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	return n.coordinator.Propose(ctx, c)
}

// admit acts as a coordinator that holds nothing.
func (n *virtualNode) admit(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	if onlyWaits := c.GetMulti() != nil || c.GetAwaitOffsets() != nil; onlyWaits {
		return &statepb.Result{}, nil
	}
	return n.Commit(ctx, c)
}

// always gives every command the same outcome.
func always(r *statepb.Result, err error) interceptor {
	return func(context.Context, *statepb.Command) (*statepb.Result, error) { return r, err }
}

// until holds every command until release is closed.
func until(release <-chan struct{}) interceptor {
	return func(ctx context.Context, _ *statepb.Command) (*statepb.Result, error) {
		select {
		case <-release:
			return nil, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// settle lets everything in flight arrive and be processed.
func settle() {
	time.Sleep(10 * time.Millisecond)
	synctest.Wait()
}

// apply commits a command of another node.
func (n *virtualNode) apply(c *statepb.Command) {
	n.t.Helper()
	r := n.f.apply(c)
	if r.Code != statepb.Code_OK {
		n.t.Fatal(r)
	}
	synctest.Wait()
}

// put creates or overwrites a znode from another node, and creates missing parents.
func (n *virtualNode) put(path, data string) {
	n.t.Helper()
	for i := 1; i <= len(path); i++ {
		if i == len(path) || path[i] == '/' {
			n.f.apply(&statepb.Command{Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: path[:i]}}})
		}
	}
	n.apply(&statepb.Command{Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{Path: path, Data: []byte(data), Version: -1}}})
}

func withAuthorizer(c *zkcompat.Config) {
	withUsers(c)
	c.Authorizer = authorizer.New(acl.Policy{SuperUsers: []string{"User:root"}}, slog.New(slog.DiscardHandler))
}

// allow makes need the only permission on its resource, for all users.
func (n *virtualNode) allow(need acl.Need) {
	n.t.Helper()
	entry := acl.Entry{Principal: "User:*", Host: "*", Operation: need.Operation, Allow: true}
	n.put(acl.Pattern{Type: need.Type, Name: need.Name}.Path(), string(acl.Encode([]acl.Entry{entry})))
}

func (n *virtualNode) dial() *rawClient {
	nc := must(n.process.Dial(n.t.Context(), n.addr))
	n.t.Cleanup(func() { _ = nc.Close() })
	return &rawClient{t: n.t, nc: nc}
}

func (n *virtualNode) connect(req jute.ConnectRequest) *rawClient {
	n.t.Helper()
	c := n.dial()
	err := c.handshake(req)
	if err != nil {
		n.t.Fatal("connect:", err)
	}
	return c
}

var newSession = jute.ConnectRequest{TimeoutMs: 30_000}

func (n *virtualNode) session() *rawClient {
	n.t.Helper()
	return n.connect(newSession)
}

// resumption is the request that moves c's session to a new connection.
func (c *rawClient) resumption() jute.ConnectRequest {
	return jute.ConnectRequest{TimeoutMs: 30_000, SessionID: c.resp.SessionID, Password: c.resp.Password}
}

// blockerXid is that of the sync behind which sendTogether queues requests.
const blockerXid = 1 << 30

// sendTogether queues requests before the server executes the first. then intercepts their proposals.
func (n *virtualNode) sendTogether(c *rawClient, then interceptor, requests ...rawRequest) {
	release := make(chan struct{})
	n.interceptProposals(until(release))
	c.sendXid(blockerXid, jute.OpSync, &jute.Path{Path: "/"})
	for _, r := range requests {
		c.send(r.op, r.rec)
	}
	settle()
	n.interceptProposals(then)
	close(release)
}

// wantCodes checks the responses to the requests of sendTogether.
func (c *rawClient) wantCodes(want ...jute.Code) {
	c.t.Helper()
	c.next() // to blockerXid
	for i, code := range want {
		m := c.next()
		if m.Err != code {
			c.t.Errorf("response %d is %v, want %v", i, m, code)
		}
	}
}

func (n *virtualNode) wantLog(text string, want bool) {
	n.t.Helper()
	settle()
	if strings.Contains(n.log.String(), text) != want {
		n.t.Errorf("%q is logged: %t\n%s", text, !want, n.log.String())
	}
}

func (n *virtualNode) wantZnode(path string, want bool) {
	n.t.Helper()
	_, exists := n.f.view().Znode(path)
	if exists != want {
		n.t.Errorf("%s exists: %t", path, exists)
	}
}

func (n *virtualNode) word(word string) string {
	c := n.dial()
	_, _ = c.nc.Write([]byte(word)) // the read reports a failure
	return string(must(io.ReadAll(c.nc)))
}

// wantSilence checks that nothing arrives for some time, and that the connection stays open.
func (c *rawClient) wantSilence(d time.Duration) {
	c.t.Helper()
	closed, got := c.closed(d)
	if closed || len(got) > 0 {
		c.t.Fatalf("closed: %t, after %v", closed, got)
	}
}

// wantConnectionLoss checks that the server closes the connection at once, without a response.
func (c *rawClient) wantConnectionLoss() {
	c.t.Helper()
	closed, got := c.closed(100 * time.Millisecond)
	got = slices.DeleteFunc(got, func(m message) bool { return m.Xid == blockerXid })
	if !closed || len(got) > 0 {
		c.t.Errorf("closed: %t, after %v", closed, got)
	}
}

func (c *rawClient) wantEvents(want ...jute.Event) {
	c.t.Helper()
	got := c.events()
	if !slices.Equal(got, want) {
		c.t.Errorf("got the events %v, want %v", got, want)
	}
}
