package zkcompat_test

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/connlimit"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// These tests check that one client cannot take an unbounded share of a server's memory or time.

// A client can add any number of digest identities, and the "auth" scheme expands to one ACL entry
// for each. The expanded size is limited.
func TestACLSizeIsBounded(t *testing.T) {
	// One ACL may take 16 KiB (maxACLBytes), and those of a multi 4 MiB (maxMultiACLBytes).
	const (
		identities        = 100 // the most per connection; one "auth" entry then expands to about 5 KB
		fittingEntries    = 300 // "ip" entries take a few tens of bytes each
		excessEntries     = 2000
		excessAuthEntries = excessEntries / identities
		excessCreates     = 1000    // with one "auth" entry each
		excessNameBytes   = 100_000 // above both maxACLBytes and maxDigestName
	)
	_, addr := serve(t, newBackend(t), nil)
	c := session(t, addr)
	for i := range identities {
		c.must(jute.OpAuth, &jute.AuthRequest{Scheme: "digest", Auth: fmt.Appendf(nil, "%d:x", i)})
	}
	creating := func(entries int32, scheme, id string) *jute.CreateRequest {
		r := &jute.CreateRequest{Path: "/a", Flags: jute.FlagSequential}
		for i := range entries {
			r.ACL = append(r.ACL, jute.ACL{Perms: i, Scheme: scheme, ID: id}) // distinct, so that none is dropped as a duplicate
		}
		return r
	}
	c.must(jute.OpCreate, creating(1, "auth", ""))
	c.must(jute.OpCreate, creating(fittingEntries, "ip", "10.0.0.1"))
	for name, r := range map[string]*jute.CreateRequest{
		"many entries":              creating(excessEntries, "ip", "10.0.0.1"),
		"many entries per identity": creating(excessAuthEntries, "auth", ""),
		"a long entry":              creating(1, "sasl", strings.Repeat("x", excessNameBytes)),
	} {
		if m, _ := c.call(jute.OpCreate, r); m.Err != jute.InvalidACL {
			t.Errorf("%s: %v", name, m.Err)
		}
	}
	if codes := c.multi(slices.Repeat([]jute.Part{{Op: jute.OpCreate, Record: creating(1, "auth", "")}}, excessCreates)...); !slices.Contains(codes, jute.BadArguments) {
		t.Error("a small multi expanded to megabytes of ACLs")
	}
	if m, _ := c.call(jute.OpAuth, &jute.AuthRequest{Scheme: "digest", Auth: make([]byte, excessNameBytes)}); m.Err != jute.AuthFailed {
		t.Errorf("a long name: %v", m.Err)
	}
}

// fastClock advances a second on every read.
type fastClock struct{ bootClock }

func (c *fastClock) Boot() time.Duration {
	c.add(time.Second)
	return c.bootClock.Boot()
}

// Watches that stay registered are checked for each operation of a multi, which blocks the node. If
// that takes too long, their clients are disconnected.
func TestPersistentWatchesDoNotBlockTheNode(t *testing.T) {
	for name, arm := range map[string]func(c *rawClient){
		"persistent":   func(c *rawClient) { c.addWatch("/public", persistent) },
		"recursive":    func(c *rawClient) { c.addWatch("/", recursive) },
		"unauthorized": func(c *rawClient) { c.must(jute.OpExists, &jute.PathWatch{Path: "/forbidden", Watch: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBackend(t)
			// The fixture runs two servers on one tree. g.make and g.root write through the one that checks
			// nothing, and the watchers connect to the one that enforces ACLs.
			g := newACLFixture(t, b, b, func(c *zkcompat.Config) { c.Clock = &fastClock{} })
			g.make("/public", "")
			g.make("/last", "")
			g.make("/other", "")
			g.make("/forbidden", "")
			enforcingAddr := g.closed
			costly, unrelated := session(t, enforcingAddr), session(t, enforcingAddr)
			arm(costly)
			g.root.must(jute.OpSetACL, &jute.SetACLRequest{Path: "/forbidden", ACL: []jute.ACL{{Perms: jute.PermAll, Scheme: "sasl", ID: "owner"}}, Version: -1})
			unrelated.must(jute.OpExists, &jute.PathWatch{Path: "/last", Watch: true})
			unrelated.addWatch("/other", recursive)
			const rounds = 200 // enough watch checks for the server to consult fastClock and find its time used up
			g.root.wantMulti(nil, append(slices.Repeat([]jute.Part{sets("/public", ""), sets("/forbidden", "")}, rounds), sets("/last", ""))...)
			costly.send(jute.OpSync, &jute.Path{Path: "/"})
			for m, err := costly.tryNext(time.Minute); err == nil; m, err = costly.tryNext(time.Minute) {
				if _, is := m.event(); !is {
					t.Fatal("the connection is still open")
				}
			}
			if got := unrelated.events(); len(got) != 1 {
				t.Errorf("an unrelated client received %v", got)
			}
		})
	}
}

// Other clients' writes are applied between the paths of a large setWatches request.
func TestSetWatchesDoesNotBlockWrites(t *testing.T) {
	b, begun, end := newBackend(t), make(chan struct{}), make(chan struct{})
	_, slowAddr := serve(t, b, func(c *zkcompat.Config) {
		c.KafkaAuthenticates = func(*state.View) bool { // blocks the authorization of each path
			select {
			case begun <- struct{}{}:
			case <-end:
			}
			return false
		}
	})
	_, addr := serve(t, b, nil) // its writes return once both servers have applied them
	t.Cleanup(func() { close(end) })
	reconnected, other := session(t, slowAddr), session(t, addr)
	const many = 300 // paths; at one per 100 ms, the write has 30 s to get through
	reconnected.send(jute.OpSetWatches, &jute.SetWatches{Exist: slices.Repeat([]string{"/slow"}, many)})
	<-begun
	other.send(jute.OpCreate, &jute.CreateRequest{Path: "/x", ACL: jute.OpenACL})
	answered := make(chan error, 1)
	go func() { _, err := other.tryNext(time.Minute); answered <- err }()
	for range many - 2 { // the first path has been released, and the last must stay blocked
		select {
		case err := <-answered:
			if err != nil {
				t.Fatal(err)
			}
			return
		case <-time.After(100 * time.Millisecond):
			<-begun
		}
	}
	t.Error("a write waited for the entire setWatches request")
}

// At the connection limit, a client with an incomplete handshake is evicted, and one with a session
// is not.
func TestIncompleteHandshakesAreEvicted(t *testing.T) {
	for _, secure := range []*tls.Config{nil, {}} {
		// There are two slots. A connection may be evicted once it has gone without a handshake for Mute.
		limiter := connlimit.New(connlimit.Config{Max: 2, PerIP: 2, Asks: true, Mute: time.Nanosecond, Log: slog.New(slog.DiscardHandler)})
		_, addr := serveThrough(t, newBackend(t), nil, func(l net.Listener) net.Listener { return tlsfiles.Either(limiter.Listener(l), secure, nil) })
		first := session(t, addr)
		if _, err := dialRaw(t, addr).nc.Write([]byte{0}); err != nil {
			t.Fatal(err)
		}
		testtool.Eventually(t, time.Minute, func() error {
			return dialRaw(t, addr).handshake(jute.ConnectRequest{TimeoutMs: 10_000, Password: make([]byte, 16)})
		})
		first.must(jute.OpExists, &jute.PathWatch{Path: "/"})
	}
}

// Large getChildren responses are built one at a time, even if there are few children. Otherwise 30
// concurrent requests for 30 MB of names take 2.5 GB.
func TestLargeChildListsAreSerialized(t *testing.T) {
	s, addr := serve(t, newBackend(t), nil)
	c, other := session(t, addr), session(t, addr)
	c.create("/long", "", 0)
	for _, letter := range []string{"a", "b"} { // 0.8 MiB of names make the response large
		c.create("/long/"+strings.Repeat(letter, jute.MaxFrame*2/5), "", 0)
	}
	done := s.BlockLargeResponses()
	c.send(jute.OpGetChildren, &jute.PathWatch{Path: "/long"})
	for range 200 { // small responses still flow, and give the large one time to appear
		other.must(jute.OpGetChildren, &jute.PathWatch{Path: "/"})
	}
	_, err := c.tryNext(10 * time.Millisecond)
	if done(); err == nil {
		t.Fatal("two large responses were built concurrently")
	}
	if m := c.next(); m.Err != jute.OK || len(m.body) < jute.MaxFrame*4/5 {
		t.Errorf("%v, %d bytes", m.Err, len(m.body))
	}
}

// Unsent responses are bounded even if they are built faster than slow readers are detected.
func TestLargeResponsesDoNotAccumulate(t *testing.T) {
	const limit = 2 << 20
	const hardLimit = 4 * limit // above it, the server disconnects clients without waiting for them to block
	s, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.MaxUnsent, c.TakeTimeout, c.Clock = limit, time.Hour, &bootClock{} })
	c := session(t, addr)
	c.create("/long", "", 0)
	for letter := range 6 { // a response of 5.4 MiB, which exceeds the socket buffers
		c.create("/long/"+strings.Repeat(fmt.Sprint(letter), jute.MaxFrame*9/10), "", 0)
	}
	for range 8 { // together several times hardLimit
		blocked := session(t, addr)
		_ = blocked.nc.(*net.TCPConn).SetReadBuffer(4 << 10)
		blocked.send(jute.OpGetChildren, &jute.PathWatch{Path: "/long"})
		_, _ = blocked.nc.Read(make([]byte, 1)) // waits for the response or a close
		done := s.BlockLargeResponses()
		unsent := s.Unsent()
		if done(); unsent > hardLimit {
			t.Fatalf("another response could be built with %d bytes unsent", unsent)
		}
	}
}
