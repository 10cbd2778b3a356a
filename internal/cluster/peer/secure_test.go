package peer

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func authority(t testing.TB, secret string) *trust.Authority {
	t.Helper()
	a, err := trust.SharedAuthority(testCluster, secret)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// signed returns keys with a certificate issued at the given time and at log index 7.
func signed(t testing.TB, a *trust.Authority, dir string, at time.Time) *trust.Keys {
	t.Helper()
	k, err := trust.Found(a, id.DirectoryID(dir), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	own, err := a.Sign(k.Own.Leaf.PublicKey, id.DirectoryID(dir), 7, at)
	if err != nil {
		t.Fatal(err)
	}
	k.Own.Leaf, k.Own.Certificate = own, [][]byte{own.Raw}
	return k
}

// rawExchange sends bytes to a node, over TLS if conf is set, and returns the full response.
func rawExchange(t *testing.T, addr string, conf *tls.Config, payload []byte) []byte {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	_ = nc.SetDeadline(time.Now().Add(testTimeout))
	if conf != nil {
		nc = tls.Client(nc, conf)
	}
	_, _ = nc.Write(payload) // it may be closed already
	got, err := io.ReadAll(nc)
	if err != nil && isTimeout(err) {
		t.Fatal("the node did not close the connection")
	}
	return got
}

// A valid handshake is not enough without a certificate from the cluster's CA.
func TestUnauthenticatedPeersAreRejected(t *testing.T) {
	b := start(t, "b", nil)
	b.HandleOpen("open", echo)
	for _, kind := range []byte{kindRaft, kindPacket, kindStream} {
		newStreams(b, kind)
	}
	requested := make(chan string, 100)
	b.HandleJoin(func(_ context.Context, request []byte) ([]byte, error) {
		requested <- string(request)
		if string(request) == "late" {
			return nil, &Error{Code: FirstHandlerCode, Message: "the token has expired"}
		}
		return nil, trust.ErrToken
	})
	addr := b.Addr().String()
	old := time.Now().Add(-2 * trust.Lifetime)
	untrusted := map[string]*tls.Config{
		"in plain text":                           nil,
		"without a certificate":                   (*trust.Keys)(nil).Client("a"),
		"with another CA's certificate":           signed(t, authority(t, "other"), "a", time.Now()).Client("a"),
		"with a self-issued certificate":          trustBlank(t).Client("a"),
		"with a non-member's expired certificate": signed(t, authority(t, "secret"), "a", old).Client("a"),
		"with another node's certificate":         signed(t, authority(t, "secret"), "c", time.Now()).Client("a"),
	}
	for name, conf := range untrusted {
		for _, kind := range []byte{kindRaft, kindRPC, kindPacket, kindStream, kindProbe} {
			var hello bytes.Buffer
			if err := writeHello(&hello, kind, "b", Identity{ClusterID: testCluster, Directory: "a", Incarnation: 5, Addr: "h:1"}); err != nil {
				t.Fatal(err)
			}
			got := rawExchange(t, addr, conf, hello.Bytes())
			if known := strings.Contains(name, "expired") || strings.Contains(name, "another node"); known && len(got) > 3 && got[0] == statusNotMember {
				continue // a peer signed by the CA gets only the reason
			}
			if len(got) > 0 {
				t.Errorf("an unauthenticated peer %s got %q on a connection of kind %c", name, got, kind)
			}
		}
	}
	request := func(s string) []byte { return append([]byte{kindJoin, 0, byte(len(s))}, s...) }
	if got := rawExchange(t, addr, nil, request("plain")); len(got) > 0 || len(requested) > 0 {
		t.Errorf("plaintext join: response %q, %d handler calls", got, len(requested))
	}
	if got := rawExchange(t, addr, untrusted["without a certificate"], request("wrong")); len(got) > 0 || <-requested != "wrong" {
		t.Errorf("a wrong token gets %q", got)
	}
	if got := rawExchange(t, addr, untrusted["without a certificate"], request("late")); !strings.HasSuffix(string(got), "the token has expired") {
		t.Errorf("an expired token gets %q", got)
	}
}

func trustBlank(t *testing.T) *trust.Keys {
	k, err := trust.Blank()
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// A node without a certificate sends only join requests, and only to the cluster that its token
// names. Other traffic would cause warnings on its peers.
func TestAskToJoin(t *testing.T) {
	b := start(t, "b", nil)
	b.HandleJoin(func(_ context.Context, request []byte) ([]byte, error) { return append(request, '!'), nil })
	var dialed atomic.Int32
	a := start(t, "a", func(c *Config) {
		c.Keys, c.ClusterID, c.Closed = nil, "", true
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			dialed.Add(1)
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	})
	if _, err := a.Probe(testCtx(t), ToAddr(b.Addr().String())); err == nil || dialed.Load() > 0 {
		t.Errorf("a node without a certificate dialed in plaintext: %v", err)
	}
	ask := func(of *Cluster, a2 *trust.Authority) (string, error) {
		got, err := a.AskToJoin(testCtx(t), of.Addr().String(), trust.Fingerprint(a2.Certificate), []byte("please"))
		return string(got), err
	}
	if got, err := ask(b, authority(t, "secret")); got != "please!" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
	if got, err := ask(b, authority(t, "other")); !errors.Is(err, ErrOtherCluster) || !NotSent(err) {
		t.Errorf("with the fingerprint of another authority: %q, %v", got, err)
	}
	if got, err := ask(start(t, "c", func(c *Config) { c.Keys = nil }), authority(t, "secret")); !errors.Is(err, errPlain) {
		t.Errorf("from a node that has no certificate: %q, %v", got, err)
	}
}

// A member whose certificate expired while it was down may still use Raft and renew it. A removed
// member gets an error that says so.
func TestExpiredAndRemovedMembers(t *testing.T) {
	standing := func(d id.DirectoryID, _ id.Index) Standing {
		return map[id.DirectoryID]Standing{"a": Member, "b": Member, "gone": Removed, "back": Unregistered}[d]
	}
	old := time.Now().Add(-2 * trust.Lifetime)
	node := func(dir string, at time.Time) *Cluster {
		return start(t, dir, func(c *Config) { c.Keys, c.Standing = signed(t, authority(t, "secret"), dir, at), standing })
	}
	a, b, gone, unregistered := node("a", old), node("b", old), node("gone", time.Now()), node("back", time.Now())
	b.Handle("usual", echo)
	b.HandleLate("late", echo)
	ls := b.StreamLayer()
	for _, c := range []*Cluster{a, gone} {
		c.SetAddress("b", b.Addr().String())
	}
	if _, err := a.Call(testCtx(t), ToDirectory("b"), "late", nil); err != nil {
		t.Errorf("expired certificate, method registered with HandleLate: %v", err)
	}
	if _, err := a.Call(testCtx(t), ToDirectory("b"), "usual", nil); CodeOf(err) != CodeNotMember {
		t.Errorf("expired certificate, ordinary method: %v", err)
	}
	raft, err := a.StreamLayer().Dial("b", testTimeout)
	if err != nil {
		t.Fatalf("Raft: %v", err)
	}
	defer raft.Close()
	if nc, err := ls.Accept(); err != nil {
		t.Error(err)
	} else {
		nc.Close()
	}
	a.SetKeys(signed(t, authority(t, "secret"), "a", time.Now()))
	if _, err := a.Call(testCtx(t), ToDirectory("b"), "usual", nil); err != nil {
		t.Errorf("with a new certificate: %v", err)
	}
	for _, kind := range []byte{kindRaft, kindRPC, kindPacket, kindProbe} {
		if _, _, err := gone.dial(testCtx(t), kind, b.Addr().String(), "b"); !errors.Is(err, ErrRemoved) || !errors.Is(err, ErrHandshake) {
			t.Errorf("a removed node, kind %c: %v", kind, err)
		}
		if _, _, err := unregistered.dial(testCtx(t), kind, b.Addr().String(), "b"); !errors.Is(err, ErrUnregistered) || !errors.Is(err, ErrHandshake) {
			t.Errorf("an unregistered node, kind %c: %v", kind, err)
		}
		for _, c := range []*Cluster{gone, unregistered} { // it would be sent the metadata log, and the authority's key
			if _, _, err := b.dial(testCtx(t), kind, c.Addr().String(), ""); !errors.Is(err, ErrHandshake) || errors.Is(err, ErrRemoved) {
				t.Errorf("to %s, kind %c: %v", c.Self().Directory, kind, err)
			}
		}
	}
}

// An initial certificate expires like a join token, even if it names a member.
func TestInitialCertificateExpires(t *testing.T) {
	k, err := trust.Found(authority(t, "secret"), "a", time.Now().Add(-2*trust.FirstLifetime))
	if err != nil {
		t.Fatal(err)
	}
	a := start(t, "a", func(c *Config) { c.Keys = k })
	b := start(t, "b", func(c *Config) { c.Standing = func(id.DirectoryID, id.Index) Standing { return Member } })
	newStreams(b, kindRaft)
	for _, kind := range []byte{kindRaft, kindRPC} {
		if _, _, err := a.dial(testCtx(t), kind, b.Addr().String(), "b"); !errors.Is(err, ErrHandshake) || !strings.Contains(err.Error(), "token --for a") {
			t.Errorf("kind %c: %v", kind, err)
		}
	}
	if _, err := b.Probe(testCtx(t), ToAddr(a.Addr().String())); !errors.Is(err, ErrHandshake) {
		t.Errorf("dialing a node with an expired initial certificate: %v", err)
	}
}

// A plaintext cluster enables TLS node by node without losing calls, and then rejects plaintext.
func TestRollingSwitchToTLS(t *testing.T) {
	plain := func(c *Config) { c.Keys = nil }
	a, b := start(t, "a", plain), start(t, "b", plain)
	a.SetAddress("b", b.Addr().String())
	b.SetAddress("a", a.Addr().String())
	callBothWays := func(when string) {
		t.Helper()
		for from, to := range map[*Cluster]id.DirectoryID{a: "b", b: "a"} {
			if _, err := from.Call(testCtx(t), ToDirectory(to), "echo", nil); err != nil {
				t.Errorf("%s, to %s: %v", when, to, err)
			}
		}
	}
	wait, ended := make(chan struct{}), make(chan error, 1)
	for _, c := range []*Cluster{a, b} {
		c.Handle("echo", echo)
		c.Handle("wait", func(ctx context.Context, p Peer, _ []byte) ([]byte, error) { <-wait; return nil, nil })
	}
	callBothWays("plain")
	go func() {
		_, err := a.Call(testCtx(t), ToDirectory("b"), "wait", nil)
		ended <- err
	}()
	set := func(c *Cluster, dir string, p trust.Plain) {
		k := keysOf(t, dir)
		k.Plain = p
		c.SetKeys(k)
	}
	set(a, "a", trust.PlainSpoken)
	callBothWays("one has a certificate")
	set(b, "b", trust.PlainSpoken)
	callBothWays("both have one")
	close(wait)
	if err := <-ended; err != nil {
		t.Errorf("call in flight during the switch: %v", err)
	}
	set(a, "a", trust.PlainTaken)
	set(b, "b", trust.PlainTaken)
	callBothWays("both dial TLS and still accept plaintext")
	set(a, "a", trust.PlainRefused)
	set(b, "b", trust.PlainRefused)
	callBothWays("TLS only")
	c := start(t, "c", plain)
	if _, err := c.Call(testCtx(t), ToAddr(a.Addr().String()), "echo", nil); !errors.Is(err, errClosed) || !NotSent(err) {
		t.Errorf("plaintext call after the switch: %v", err)
	}
}

// A member that has lost its cluster.pem uses plaintext. The rejection includes the remedy.
func TestPlainTextIsRefusedWithAdvice(t *testing.T) {
	a := start(t, "a", func(c *Config) { c.Keys = keysOf(t, "a") })
	dialer, here := net.Pipe()
	defer dialer.Close()
	defer here.Close()
	go func() { _, _ = dialer.Write([]byte{kindRPC}) }()
	if _, _, _, err := a.handshake(here); err == nil || !strings.Contains(err.Error(), "barnabas cluster token --for") {
		t.Error(err)
	}
}

// Open connections are closed once their credentials are no longer acceptable.
func TestRecheck(t *testing.T) {
	var gone atomic.Bool
	a := start(t, "a", func(c *Config) { c.Keys = signed(t, authority(t, "secret"), "a", time.Now()) })
	b := start(t, "b", func(c *Config) {
		c.Keys = signed(t, authority(t, "secret"), "b", time.Now())
		c.Keys.Plain = trust.PlainTaken
		c.Standing = func(id.DirectoryID, id.Index) Standing {
			if gone.Load() {
				return Removed
			}
			return Member
		}
	})
	plain := start(t, "c", func(c *Config) { c.Keys = nil })
	b.incarnations.confirm(plain.Self()) // as it would have while it still dialed in plaintext
	ls, layers := b.StreamLayer(), map[*Cluster]hraft.StreamLayer{a: a.StreamLayer(), plain: plain.StreamLayer()}
	open := func(from *Cluster) (call chan error, raft net.Conn) {
		t.Helper()
		call = make(chan error, 1)
		go func() {
			_, err := from.Call(testCtx(t), ToAddr(b.Addr().String()), "wait", nil)
			call <- err
		}()
		raft, err := layers[from].Dial(hraft.ServerAddress(b.Addr().String()), testTimeout)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := ls.Accept(); err != nil {
			t.Fatal(err)
		}
		return call, raft
	}
	a.Handle("echo", echo)
	arrived := make(chan struct{})
	b.HandleLate("wait", func(ctx context.Context, _ Peer, _ []byte) ([]byte, error) {
		arrived <- struct{}{}
		<-ctx.Done()
		return nil, ctx.Err()
	})
	for _, tt := range []struct {
		why    string
		from   *Cluster
		change func()
	}{
		{"plain text", plain, func() { b.SetKeys(signed(t, authority(t, "secret"), "b", time.Now())) }},
		{"another authority", a, func() { b.SetKeys(signed(t, authority(t, "second"), "b", time.Now())) }},
		{"removed", a, func() { gone.Store(true) }},
	} {
		call, raft := open(tt.from)
		<-arrived
		if _, err := b.Call(testCtx(t), ToAddr(a.Addr().String()), "echo", nil); err != nil {
			t.Fatal(err)
		}
		b.Recheck()
		select {
		case err := <-call:
			t.Fatalf("%s: connection closed before the change: %v", tt.why, err)
		default:
		}
		tt.change()
		b.Recheck()
		if err := <-call; !errors.Is(err, ErrLost) {
			t.Errorf("%s: a call ends with %v", tt.why, err)
		}
		if _, err := raft.Read(make([]byte, 1)); err == nil {
			t.Errorf("%s: a stream is still open", tt.why)
		}
		if _, err := b.Call(testCtx(t), ToAddr(a.Addr().String()), "echo", nil); (err == nil) != (tt.from != a) {
			t.Errorf("%s: a call to node a: %v", tt.why, err)
		}
		raft.Close()
		if tt.why == "another authority" {
			b.SetKeys(signed(t, authority(t, "secret"), "b", time.Now()))
		}
	}
}

// Expiry restricts open connections as it does new ones. A node that renewed in time is unaffected.
func TestCertificatesExpireOnOpenConnections(t *testing.T) {
	b := start(t, "b", func(c *Config) {
		c.Standing = func(d id.DirectoryID, _ id.Index) Standing {
			if d == "stranger" {
				return Unknown
			}
			return Member
		}
	})
	arrived, release := make(chan struct{}), make(chan struct{})
	b.Handle("usual", echo)
	b.HandleLate("late", echo)
	b.Handle("wait", func(context.Context, Peer, []byte) ([]byte, error) {
		arrived <- struct{}{}
		<-release
		return nil, nil
	})
	call := func(c *Cluster, method string) error {
		_, err := c.Call(testCtx(t), ToDirectory("b"), method, nil)
		return err
	}
	var end time.Time
	open := func(dir string) *Cluster {
		for left := 2 * time.Second; ; left *= 2 { // on a loaded machine, short-lived certificates may expire before use
			k := signed(t, authority(t, "secret"), dir, time.Now().Add(left-trust.Lifetime))
			c := start(t, dir, func(c *Config) { c.Keys = k })
			c.SetAddress("b", b.Addr().String())
			if call(c, "usual") == nil {
				if ends := k.Own.Leaf.NotAfter; ends.After(end) {
					end = ends
				}
				return c
			}
			c.Stop()
		}
	}
	renewed, late, unknown := open("renewed"), open("late"), open("stranger")
	ended := make(chan error, 1)
	go func() { ended <- call(renewed, "wait") }()
	<-arrived
	renewed.SetKeys(signed(t, authority(t, "secret"), "renewed", time.Now()))
	for !time.Now().After(end) {
		time.Sleep(time.Until(end) + time.Millisecond)
	}
	b.Recheck()
	close(release)
	if err := errors.Join(<-ended, call(renewed, "usual")); err != nil {
		t.Errorf("a member that has renewed its certificate in time: %v", err)
	}
	if err := call(late, "usual"); CodeOf(err) != CodeNotMember {
		t.Errorf("expired member, ordinary method: %v", err)
	}
	if err := call(late, "late"); err != nil {
		t.Errorf("expired member, method registered with HandleLate: %v", err)
	}
	for err := error(ErrLost); errors.Is(err, ErrLost); { // retry until the caller notices the closed connection and redials
		if err = call(unknown, "late"); err == nil {
			t.Error("an unknown node is served after its certificate expired")
		}
	}
}

// Both CAs are trusted during a rotation.
func TestTwoAuthorities(t *testing.T) {
	first, second := authority(t, "secret"), authority(t, "second")
	a, b := pair(t)
	b.Handle("echo", echo)
	k := signed(t, first, "b", time.Now())
	k.Authorities = append(k.Authorities, second.Certificate)
	b.SetKeys(k)
	k = signed(t, second, "a", time.Now())
	k.Authorities = append(k.Authorities, first.Certificate)
	a.SetKeys(k)
	if _, err := a.Call(testCtx(t), ToDirectory("b"), "echo", nil); err != nil {
		t.Error(err)
	}
	b.SetKeys(signed(t, first, "b", time.Now()))
	a.SetKeys(signed(t, second, "a", time.Now()))
	if _, err := a.Call(testCtx(t), ToDirectory("b"), "echo", nil); !errors.Is(err, trust.ErrOtherAuthority) || errors.Is(err, ErrOtherCluster) || !NotSent(err) {
		t.Errorf("call between nodes that share no CA: %v", err)
	}
}

// delayedConn adds latency to each response.
type delayedConn struct {
	net.Conn
	trip      time.Duration
	requested bool
}

func (d *delayedConn) Write(b []byte) (int, error) {
	d.requested = true
	return d.Conn.Write(b)
}

func (d *delayedConn) Read(b []byte) (int, error) {
	if d.requested {
		d.requested = false
		time.Sleep(d.trip)
	}
	return d.Conn.Read(b)
}

// The timeout applies separately to each of the handshake's three round trips.
func TestHandshakeOverASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := func(dir string, dial func(context.Context, string) (net.Conn, error)) *Cluster {
			c, err := New(Config{Directory: id.DirectoryID(dir), Incarnation: 1, Keys: signed(t, authority(t, "secret"), dir, time.Now()), Dial: dial})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(c.Stop)
			return c
		}
		b := node("b", nil)
		a := node("a", func(_ context.Context, addr string) (net.Conn, error) {
			x, y := net.Pipe()
			if addr == "silent:1" {
				return x, nil
			}
			go b.greet(y)
			const trip = 900 * time.Millisecond
			time.Sleep(trip)
			return &delayedConn{Conn: x, trip: trip}, nil
		})
		if _, err := a.Probe(t.Context(), ToAddr("slow:1")); err != nil {
			t.Error(err)
		}
		began := time.Now()
		if _, err := a.Probe(t.Context(), ToAddr("silent:1")); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != a.cfg.DialTimeout {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// FuzzAccept fuzzes the first bytes from an unauthenticated peer.
func FuzzAccept(f *testing.F) {
	b := start(f, "b", nil)
	f.Add([]byte{tlsRecord, 3, 1, 0, 5, 1, 0, 0, 1, 3})
	f.Add(binary.BigEndian.AppendUint16([]byte{kindJoin}, 9))
	f.Fuzz(func(t *testing.T, first []byte) {
		x, y := net.Pipe()
		defer x.Close()
		go func() {
			_, _ = x.Write(first)
			x.Close()
		}()
		go io.Copy(io.Discard, x)
		if _, _, _, err := b.handshake(y); err == nil {
			t.Errorf("%x was accepted", first)
		}
		y.Close()
	})
}
