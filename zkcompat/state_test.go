package zkcompat_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// holdingCoordinator blocks claims of the owner znode named hold until it receives from letGo.
type holdingCoordinator struct {
	n         *fakeNode
	hold      string
	arrived   chan string
	letGo     chan struct{}
	cancelled atomic.Int32
}

func (h *holdingCoordinator) Do(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	claim := c.GetClaimOwner()
	h.arrived <- claim.GetName()
	if claim.GetName() == h.hold {
		select {
		case <-h.letGo:
		case <-ctx.Done():
			h.cancelled.Add(1)
			return nil, ctx.Err()
		}
	}
	return h.n.Propose(ctx, c)
}

// A claim that the coordinator holds keeps only its own session waiting, and a hold ends with its session.
func TestHeldClaims(t *testing.T) {
	f := newFakeLog(t, 1)
	n := f.node(t, 0)
	h := &holdingCoordinator{n: n, hold: "0", arrived: make(chan string, 8), letGo: make(chan struct{})}
	b, err := zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n, Coordinator: h})
	if err != nil {
		t.Fatal(err)
	}
	n.b = b
	_, addr := serve(t, b, nil)
	a, c := session(t, addr), session(t, addr)
	for _, p := range []string{"/consumers/g", "/consumers/g/owners", "/consumers/g/owners/t"} {
		a.create(p, "", 0)
	}
	held := a.send(jute.OpCreate, createReq("/consumers/g/owners/t/0", []byte("a"), jute.FlagEphemeral))
	behind := a.send(jute.OpGetChildren, &jute.PathWatch{Path: "/consumers/g/owners/t"})
	if got := <-h.arrived; got != "0" {
		t.Fatal(got)
	}
	c.create("/consumers/g/owners/t/1", "c", jute.FlagEphemeral)
	if got := <-h.arrived; got != "1" {
		t.Fatal(got)
	}
	a.sendXid(jute.XidPing, jute.OpPing, nil)
	if m := a.next(); m.Xid != jute.XidPing {
		t.Fatal(m)
	}
	h.letGo <- struct{}{}
	for _, xid := range []int32{held, behind} {
		if m := a.next(); m.Xid != xid || m.Err != jute.OK {
			t.Fatal(m)
		}
	}
	if m, _ := c.call(jute.OpCreate, createReq("/consumers/g/owners/t/1", []byte("c"), jute.FlagEphemeral)); m.Err != jute.NodeExists {
		t.Fatal(m)
	}
	<-h.arrived
	a.must(jute.OpDelete, &jute.PathVersion{Path: "/consumers/g/owners/t/0", Version: -1})

	// The hold's session expires: the claim is cancelled, the connection closed, and nothing was claimed.
	a.send(jute.OpCreate, createReq("/consumers/g/owners/t/0", []byte("a"), jute.FlagEphemeral))
	<-h.arrived
	s, _ := n.View().Session(id.SessionID(a.resp.SessionID))
	f.apply(&statepb.Command{Body: &statepb.Command_CloseSession{CloseSession: &statepb.CloseSession{
		Session: a.resp.SessionID, AttachEpoch: s.AttachEpoch}}})
	if closed, got := a.closed(20e9); !closed || len(got) > 0 {
		t.Fatal(closed, got)
	}
	if m, _ := c.call(jute.OpExists, &jute.PathWatch{Path: "/consumers/g/owners/t/0"}); m.Err != jute.NoNode {
		t.Fatal(m)
	}
	// A lost connection also cancels the claim.
	a = session(t, addr)
	a.send(jute.OpCreate, createReq("/consumers/g/owners/t/0", []byte("a"), jute.FlagEphemeral))
	<-h.arrived
	_ = a.nc.Close()
	for h.cancelled.Load() < 2 {
		c.must(jute.OpExists, &jute.PathWatch{Path: "/"})
	}
}

// zookeeper.max.bytes bounds znode data, names and ACLs. Shrinking a znode frees space, and
// /consumers has extra headroom.
func TestZnodesHaveABound(t *testing.T) {
	large := strings.Repeat("x", 16_000) // about the largest allowed ACL
	for what, grow := range map[string]func(i int) (jute.Op, appender){
		"data": func(i int) (jute.Op, appender) {
			return jute.OpCreate, createReq(fmt.Sprint("/d", i), []byte(large), 0)
		},
		"names": func(i int) (jute.Op, appender) { return jute.OpCreate, createReq(fmt.Sprint("/n", i, large), nil, 0) },
		"setData": func(i int) (jute.Op, appender) {
			return jute.OpSetData, &jute.SetDataRequest{Path: fmt.Sprint("/small", i), Data: []byte(large), Version: -1}
		},
		"ACLs": func(i int) (jute.Op, appender) {
			return jute.OpSetACL, &jute.SetACLRequest{Path: fmt.Sprint("/small", i), ACL: []jute.ACL{{Perms: 31, Scheme: "sasl", ID: large}}, Version: -1}
		},
		"sequential znodes": func(int) (jute.Op, appender) {
			return jute.OpCreate, createReq("/s", []byte(large), jute.FlagEphemeral|jute.FlagSequential)
		},
	} {
		t.Run(what, func(t *testing.T) {
			n := newFakeLog(t, 1).node(t, 0)
			limit := n.View().ZnodeBytes() + 5*len(large)
			b, err := zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n, MaxZnodeBytes: limit})
			if err != nil {
				t.Fatal(err)
			}
			var log testtool.Log
			_, addr := serve(t, b, func(c *zkcompat.Config) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
			n.b = b
			a := session(t, addr)
			a.create("/away", large, 0)
			for i := range 10 {
				a.create(fmt.Sprint("/small", i), "", 0)
			}
			for i := range 10 {
				op, req := grow(i)
				m, _ := a.call(op, req)
				want := jute.OK
				if i >= 3 { // /away already uses some space
					want = jute.BadArguments
				}
				if m.Err != want {
					t.Fatalf("%d: %v, want %v; znodes have %d bytes", i, m.Err, want, n.View().ZnodeBytes())
				}
			}
			if !strings.Contains(log.String(), "zookeeper.max.bytes") {
				t.Error("the log does not say why")
			}
			a.create("/consumers/g", large, 0)
			a.must(jute.OpDelete, &jute.PathVersion{Path: "/consumers/g", Version: -1})
			a.must(jute.OpSetData, &jute.SetDataRequest{Path: "/away", Version: -1})
			a.must(grow(3))
		})
	}
}

// delete.topic.enable=false also applies to the ZooKeeper port.
func TestKeepTopics(t *testing.T) {
	f := newFakeLog(t, 1)
	n := f.node(t, 0)
	b, err := zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n, CheckDeletion: func() error { return errors.New("disabled") }})
	if err != nil {
		t.Fatal(err)
	}
	_, addr := serve(t, b, nil)
	n.b = b
	a := session(t, addr)
	a.create("/brokers/topics/t", `{"version":1,"partitions":{"0":[1]}}`, 0)
	if m, _ := a.call(jute.OpCreate, createReq("/admin/delete_topics/t", nil, 0)); m.Err != jute.NoAuth {
		t.Fatal(m)
	}
	a.must(jute.OpExists, &jute.PathWatch{Path: "/brokers/topics/t/partitions/0/state"})
}

// Invalid topic configuration values are rejected and logged. Unknown keys are stored.
func TestWrongSettingsAreRefused(t *testing.T) {
	f := newFakeLog(t, 1)
	n := f.node(t, 0)
	b, err := zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n, CheckSetting: func(name, value string) error {
		if name == "retention.ms" && value != "1000" {
			return fmt.Errorf("%s is not a duration", value)
		}
		return nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	var log testtool.Log
	_, addr := serve(t, b, func(c *zkcompat.Config) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	n.b = b
	a := session(t, addr)
	doc := func(ms string) []byte {
		return []byte(`{"version":1,"config":{"retention.ms":"` + ms + `","flux":"high"}}`)
	}
	if m, _ := a.call(jute.OpCreate, createReq("/config/topics/t", doc("soon"), 0)); m.Err != jute.BadArguments {
		t.Errorf("created: %v", m)
	}
	if n := strings.Count(log.String(), "soon is not a duration"); n != 1 {
		t.Errorf("the reason was logged %d times, want 1", n)
	}
	a.create("/config/topics/t", string(doc("1000")), 0)
	if m, _ := a.call(jute.OpSetData, &jute.SetDataRequest{Path: "/config/topics/t", Data: doc("never"), Version: -1}); m.Err != jute.BadArguments {
		t.Errorf("written: %v", m)
	}
	if row, ok := n.View().Config("topics", "t"); !ok || !slices.Equal(row.Entries, []state.KV{{Name: "flux", Value: "high"}, {Name: "retention.ms", Value: "1000"}}) {
		t.Errorf("%+v", row)
	}
	a.create("/config/clients/c", string(doc("soon")), 0) // CheckSetting is only for topics

	// A stored value that is invalid does not block other changes.
	n.await(id.Index(n.f.apply(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "topics", Name: "t", Replace: true,
		Entries: []*statepb.ConfigEntry{{Name: "retention.ms", Value: "adopted"}}}}}).Index))
	a.must(jute.OpSetData, &jute.SetDataRequest{Path: "/config/topics/t", Data: doc("adopted"), Version: -1})
}

// Without a Raft leader, a connect request neither creates a session nor reports expiry. The
// connection is closed.
func TestNoLeader(t *testing.T) {
	n := newFakeLog(t, 1).node(t, 0)
	n.Intercept(until(nil))
	_, addr := serve(t, n.b, func(c *zkcompat.Config) { c.ConnectTimeout = 200 * time.Millisecond })
	for _, session := range []int64{0, 0x1234} {
		c := dialRaw(t, addr)
		if err := c.handshake(jute.ConnectRequest{TimeoutMs: 6000, SessionID: session, Password: make([]byte, 16)}); err == nil {
			t.Fatalf("session 0x%x: answered %+v", session, c.resp)
		}
	}
}

// max.metadata.bytes limits new offset znodes. Existing ones stay writable.
func TestOffsetsHaveABound(t *testing.T) {
	n := newFakeLog(t, 1).node(t, 0)
	b, err := zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n, MaxMetadataBytes: func() int { return 5000 }})
	if err != nil {
		t.Fatal(err)
	}
	_, addr := serve(t, b, nil)
	n.b = b
	a := session(t, addr)
	for _, dir := range []string{"/consumers/g", "/consumers/g/offsets", "/consumers/g/offsets/t"} {
		a.create(dir, "", 0)
	}
	accepted := 0
	for ; accepted < 100; accepted++ {
		if m, _ := a.call(jute.OpCreate, createReq(fmt.Sprint("/consumers/g/offsets/t/", accepted), []byte("1"), 0)); m.Err == jute.BadArguments {
			break
		} else if m.Err != jute.OK {
			t.Fatal(m)
		}
	}
	if accepted < 5 || accepted > 50 {
		t.Errorf("%d offsets were accepted", accepted)
	}
	a.must(jute.OpSetData, &jute.SetDataRequest{Path: "/consumers/g/offsets/t/0", Data: []byte("2"), Version: -1})
}

// Watches fire the same events whether the node applies entries or installs a snapshot.
func TestWatchesOverASnapshot(t *testing.T) {
	const clients, config = "/config/users/u/clients", `{"version":1,"config":{}}`
	f := newFakeLog(t, 1)
	ahead, behind := f.node(t, 0), f.node(t, 0)
	_, addr := serve(t, ahead.b, nil)
	_, other := serve(t, behind.b, nil)
	writer := session(t, addr)
	for _, path := range []string{"/lock", "/same", "/config/users/u", clients + "/c"} {
		writer.create(path, config, 0)
	}
	watchers := []*rawClient{session(t, addr), session(t, other)}
	for _, c := range watchers {
		c.must(jute.OpGetChildren, &jute.PathWatch{Path: clients, Watch: true})
		c.must(jute.OpExists, &jute.PathWatch{Path: "/lock", Watch: true})
		c.must(jute.OpExists, &jute.PathWatch{Path: "/same", Watch: true})
	}
	f.mu.Lock()
	f.nodes = []*fakeNode{ahead}
	f.mu.Unlock()
	writer.wantMulti(nil, removes(clients+"/c"), removes("/lock"), creates("/lock", "", 0))
	behind.b.Reset(ahead.View())
	for i, c := range watchers {
		_, got := c.call(jute.OpExists, &jute.PathWatch{Path: "/"})
		if len(got) != 2 || got[0].Type != jute.NodeChildrenChanged || got[1].Type != jute.NodeDeleted {
			t.Errorf("watcher %d: %v", i, got)
		}
	}
}

// A snapshot may hide a znode's creation and deletion. As in ZooKeeper, a client with an exists
// watch is disconnected, and so knows that it may have missed events.
func TestNodeComesAndGoesWithinASnapshot(t *testing.T) {
	f := newFakeLog(t, 1)
	ahead, behind := f.node(t, 0), f.node(t, 0)
	_, addr := serve(t, ahead.b, nil)
	_, other := serve(t, behind.b, nil)
	writer, watcher := session(t, addr), session(t, other)
	watcher.call(jute.OpExists, &jute.PathWatch{Path: "/ready", Watch: true})
	f.mu.Lock()
	f.nodes = []*fakeNode{ahead}
	f.mu.Unlock()
	writer.wantMulti(nil, creates("/ready", "", 0), removes("/ready"))
	behind.b.Reset(ahead.View())
	if closed, got := watcher.closed(time.Minute); !closed || len(got) > 0 {
		t.Errorf("closed %v, %v", closed, got)
	}
}

// The command that completes a generation names the last owner, whose data may be invalid UTF-8.
func TestOwnerWithInvalidUTF8(t *testing.T) {
	f := newFakeLog(t, 1)
	_, addr := serve(t, f.coordinated(t, f.coordinate(t), 0).b, nil)
	first := session(t, addr)
	f.group(t, first)
	first.create("/brokers/topics/one", `{"version":1,"partitions":{"0":[1]}}`, 0)
	first.create("/consumers/g/owners/one", "", 0)
	first.create("/consumers/g/ids/a", string(jvmRegistration("one")), jute.FlagEphemeral)
	first.create("/consumers/g/owners/one/0", "\xff", jute.FlagEphemeral)
	testtool.Eventually(t, time.Minute, func() error {
		if row, _ := f.view().ZooKeeperGroup("g"); !row.Complete {
			return fmt.Errorf("generation %d is incomplete", row.Number)
		}
		return nil
	})
	session(t, addr).create("/consumers/g/ids/b", string(jvmRegistration("one")), jute.FlagEphemeral)
}
