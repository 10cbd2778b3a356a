package zkcompat_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// In an aclFixture, g.closed is the address of a server with an authorizer. g.root and g.make write
// without any checks, and g.grant replaces the Kafka ACLs of all users.

const (
	persistent int32 = iota
	recursive
)

func (c *rawClient) addWatch(path string, mode int32) {
	c.t.Helper()
	c.must(jute.OpAddWatch, &jute.PathKind{Path: path, Kind: mode})
}

// events syncs and returns the watch events received since the last reply.
func (c *rawClient) events() []jute.Event {
	c.t.Helper()
	_, events := c.call(jute.OpSync, &jute.Path{Path: "/"})
	return events
}

func TestPersistentWatchesUnderAChroot(t *testing.T) {
	_, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.Chroots = []string{"/kafka"} })
	a, w := session(t, addr), session(t, addr)
	a.create("/a", "", 0)
	w.addWatch("/kafka", recursive)
	w.addWatch("/kafka/a", persistent)
	w.addWatch("/a", persistent)
	a.create("/a/b", "", 0)
	want := []jute.Event{{Type: jute.NodeCreated, Path: "/kafka/a/b"}, {Type: jute.NodeChildrenChanged, Path: "/kafka/a"}, {Type: jute.NodeChildrenChanged, Path: "/a"}}
	if got := w.events(); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	a.must(jute.OpSetData, &jute.SetDataRequest{Path: "/a", Version: -1})
	want = []jute.Event{{Type: jute.NodeDataChanged, Path: "/kafka/a"}, {Type: jute.NodeDataChanged, Path: "/a"}}
	if got := w.events(); !slices.Equal(got, want) { // each name once
		t.Errorf("%v, want %v", got, want)
	}
}

// A recursive watch fires only for znodes that the client may read at the time of the change.
func TestRecursiveWatchesRespectACLs(t *testing.T) {
	b := newBackend(t)
	g := newACLFixture(t, b, b, nil)
	c := session(t, g.closed)
	c.addWatch("/", recursive)
	set := func(path string) { g.root.must(jute.OpSetData, &jute.SetDataRequest{Path: path, Version: -1}) }
	g.make("/free", "")
	g.make("/shut", "")
	g.make("/brokers/topics/t", `{"version":1,"partitions":{"0":[1]}}`)
	if got, want := c.events(), []jute.Event{{Type: jute.NodeCreated, Path: "/free"}, {Type: jute.NodeCreated, Path: "/shut"}}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	g.root.must(jute.OpSetACL, &jute.SetACLRequest{Path: "/shut", ACL: []jute.ACL{{Perms: jute.PermAll, Scheme: "digest", ID: "owner:x"}}, Version: -1})
	g.grant(topic(acl.Describe))
	c.events()
	set("/free")
	set("/shut")
	g.make("/brokers/topics/t", `{"version":1,"partitions":{"0":[1],"1":[1]}}`)
	got := c.events()
	if slices.Contains(got, jute.Event{Type: jute.NodeDataChanged, Path: "/shut"}) || !slices.Contains(got, jute.Event{Type: jute.NodeDataChanged, Path: "/free"}) ||
		!slices.Contains(got, jute.Event{Type: jute.NodeDataChanged, Path: "/brokers/topics/t"}) {
		t.Errorf("%v", got)
	}
}

// Persistent watches produce output without requests, so a client that reads nothing is disconnected.
func TestBlockedWatchersAreDisconnected(t *testing.T) {
	_, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.MaxOutput = 1 << 10 })
	a, w := session(t, addr), session(t, addr)
	path := "/" + strings.Repeat("a", 1000)
	a.create(path, "", 0)
	w.addWatch(path, persistent)
	many := make([]jute.Part, 900)
	for i := range many {
		many[i] = sets(path, "")
	}
	for range 40 { // 36 MB of events: more than a socket holds
		a.wantMulti(nil, many...)
	}
	if closed, got := w.closed(time.Minute); !closed || len(got) == 40*len(many) {
		t.Errorf("closed: %v, after %d events", closed, len(got))
	}
	a.must(jute.OpExists, &jute.PathWatch{Path: "/"})
}

// MaxUnsent bounds output across connections. Clients that do not read are evicted, and others are
// unaffected.
func TestUnreadResponsesAreBounded(t *testing.T) {
	s, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.MaxUnsent, c.TakeTimeout = 10<<20, time.Hour })
	a := session(t, addr)
	a.create("/large", strings.Repeat("x", 1000_000), 0)
	const many = 20
	for range many {
		blocked := session(t, addr)
		for range 30 { // more than its socket holds
			blocked.send(jute.OpGetData, &jute.PathWatch{Path: "/large"})
		}
	}
	testtool.Eventually(t, time.Minute, func() error {
		a.must(jute.OpGetData, &jute.PathWatch{Path: "/large"})
		if left := s.Stats().Connections; left > 1+10 {
			return fmt.Errorf("%d connections are left", left)
		}
		return nil
	})
}

// Events cannot be reconstructed from a snapshot, so clients with persistent watches must reconnect.
func TestResetEndsPersistentWatches(t *testing.T) {
	for mode := range int32(2) {
		n := newFakeLog(t, 1).node(t, 0)
		_, addr := serve(t, n.b, nil)
		plain, watching := session(t, addr), session(t, addr)
		watching.addWatch("/", mode)
		n.f.installSnapshot(n, func() {})
		if closed, got := watching.closed(time.Minute); !closed || len(got) > 0 {
			t.Errorf("mode %d: closed %v, %v", mode, closed, got)
		}
		plain.must(jute.OpExists, &jute.PathWatch{Path: "/"})
		again := connect(t, addr, jute.ConnectRequest{SessionID: watching.resp.SessionID, Password: watching.resp.Password, TimeoutMs: 10_000, HasReadOnly: true})
		if again.resp.SessionID != watching.resp.SessionID {
			t.Error("the watcher could not resume its session")
		}
	}
}

// A znode created and deleted in one entry has no stored ACL. Its ancestor's ACL decides who gets
// the events.
func TestShortLivedZnodeEventsRespectACLs(t *testing.T) {
	b := newBackend(t)
	g := newACLFixture(t, b, b, nil)
	restricted := func(path string) jute.Part {
		return jute.Part{Op: jute.OpCreate, Record: &jute.CreateRequest{Path: path, ACL: []jute.ACL{{Perms: jute.PermAll, Scheme: "sasl", ID: "owner"}}}}
	}
	c := session(t, g.closed)
	c.addWatch("/", recursive)
	g.root.wantMulti(nil, restricted("/shut"))
	g.root.wantMulti(nil, restricted("/shut/a"), restricted("/shut/a/b"), removes("/shut/a/b"), removes("/shut/a"), creates("/free", "", 0), removes("/free"))
	if got, want := c.events(), []jute.Event{{Type: jute.NodeCreated, Path: "/free"}, {Type: jute.NodeDeleted, Path: "/free"}}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
