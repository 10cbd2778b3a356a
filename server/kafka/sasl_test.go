package kafka

import (
	"bufio"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"io"
	"math"
	"net"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka/auth"
)

// listenSASL opens a SASL listener, which later calls of dial connect to.
func (f *fixture) listenSASL(t *testing.T) {
	t.Helper()
	f.listenSASLWith(t, &SASL{Mechanisms: []string{"PLAIN", "SCRAM-SHA-256"}, Passwords: map[string]string{"ann": "secret"}})
}

func (f *fixture) listenSASLWith(t *testing.T, by *SASL) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f.addr = ln.Addr().String()
	go func() { _ = f.Serve(ln, Listener{Name: "SASL_PLAINTEXT", SASL: by}) }()
}

func handshake(version int16, mechanism string) *kmsg.SASLHandshakeRequest {
	req := kmsg.NewPtrSASLHandshakeRequest()
	req.Version, req.Mechanism = version, mechanism
	return req
}

func authenticate(token string) *kmsg.SASLAuthenticateRequest {
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.Version, req.SASLAuthBytes = 2, []byte(token)
	return req
}

// expectEOF checks that the broker closes the connection without sending more data.
func expectEOF(t *testing.T, c *client) {
	t.Helper()
	if n, err := io.Copy(io.Discard, c.in); n > 0 || err != nil && !strings.Contains(err.Error(), "reset") {
		t.Errorf("%d bytes, %v", n, err)
	}
}

// Before authentication, any request other than ApiVersions and the SASL APIs closes the connection.
func TestRequestsRequireAuthentication(t *testing.T) {
	f := start(t, nil)
	f.listenSASL(t)
	for _, a := range f.handlers.apis {
		if a.key == apiVersionsKey || a.key == saslHandshakeKey || a.key == saslAuthenticateKey {
			continue
		}
		for _, afterHandshake := range []bool{false, true} {
			c := f.dial(t)
			if afterHandshake { // a handshake alone does not authenticate
				if got := roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(1, "SCRAM-SHA-256")); got.ErrorCode != 0 {
					t.Fatal(got.ErrorCode)
				}
			}
			c.write(binary.BigEndian.AppendUint32(nil, 100))
			c.write(append([]byte{0, byte(a.key), 0, byte(a.min)}, make([]byte, 96)...))
			expectEOF(t, c)
			if got := strings.Join(f.logs.take(), "\n"); !strings.Contains(got, "before authentication") && !strings.Contains(got, "more such lines") && got != "" {
				t.Errorf("%s: %s", a.name, got)
			}
		}
	}
}

// Unfinished SCRAM exchanges are limited per connection, since each may cost a password hash.
func TestUnfinishedSCRAMExchangesAreLimited(t *testing.T) {
	f := start(t, nil)
	f.listenSASL(t)
	f.meta.mustApply(t, scramUser(t, "ann"))
	c := f.dial(t)
	for i := range auth.MaxStarts + 1 {
		roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(1, "SCRAM-SHA-256"))
		if got := roundTrip[*kmsg.SASLAuthenticateResponse](c, authenticate("n,,n=ann,r=x")); (got.ErrorCode == 0) != (i < auth.MaxStarts) {
			t.Fatalf("start %d: %+v", i+1, got)
		}
	}
	expectEOF(t, c)
}

func scramUser(t *testing.T, name string) *statepb.Command {
	t.Helper()
	cmd, err := NewUser(name, "secret")
	if err != nil {
		t.Fatal(err)
	}
	return cmd
}

// slotListener counts calls of Asked, with which the broker protects a connection from eviction.
type slotListener struct {
	net.Listener
	asked atomic.Int32
}

type slotConn struct {
	net.Conn
	of *slotListener
}

func (c slotConn) Asked() { c.of.asked.Add(1) }

func (l *slotListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	return slotConn{nc, l}, err
}

// A connection stays evictable until it authenticates, however many requests it sends.
func TestUnauthenticatedClientsReserveNoSlot(t *testing.T) {
	f := start(t, nil)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	slots := &slotListener{Listener: ln}
	f.addr = ln.Addr().String()
	go func() {
		_ = f.Serve(slots, Listener{Name: "SASL_PLAINTEXT", SASL: &SASL{Mechanisms: []string{"PLAIN"}, Passwords: map[string]string{"ann": "secret"}}})
	}()
	c := f.dial(t)
	for range 3 {
		roundTrip[*kmsg.ApiVersionsResponse](c, kmsg.NewPtrApiVersionsRequest())
		roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(1, "PLAIN"))
	}
	if n := slots.asked.Load(); n != 0 {
		t.Errorf("an unauthenticated client reserved its slot %d times", n)
	}
	saslExchange(c, "PLAIN", "\x00ann\x00secret")
	roundTrip[*kmsg.ApiVersionsResponse](c, kmsg.NewPtrApiVersionsRequest())
	if slots.asked.Load() == 0 {
		t.Error("an authenticated client did not reserve its slot")
	}
}

func TestSASLPlain(t *testing.T) {
	f := start(t, nil)
	open := f.dial(t)
	if got := roundTrip[*kmsg.SASLHandshakeResponse](open, handshake(1, "PLAIN")); got.ErrorCode != kerr.IllegalSaslState.Code {
		t.Errorf("handshake on a PLAINTEXT listener: %d", got.ErrorCode)
	}
	f.listenSASL(t)
	c := f.dial(t)
	if got := roundTrip[*kmsg.SASLAuthenticateResponse](c, authenticate("\x00ann\x00secret")); got.ErrorCode != kerr.IllegalSaslState.Code {
		t.Errorf("without a mechanism: %d", got.ErrorCode)
	}
	if got := roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(1, "GSSAPI")); got.ErrorCode != kerr.UnsupportedSaslMechanism.Code || len(got.SupportedMechanisms) != 2 {
		t.Errorf("%+v", got)
	}
	for _, token := range []string{"\x00ann\x00wrong", "\x00bob\x00", "\x00ann\x00", "", "ann", "bob\x00ann\x00secret", "\x00\x00", "n,,n=ann,r=x"} {
		c := f.dial(t)
		roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(1, "PLAIN"))
		if got := roundTrip[*kmsg.SASLAuthenticateResponse](c, authenticate(token)); got.ErrorCode != kerr.SaslAuthenticationFailed.Code {
			t.Errorf("%q: %d", token, got.ErrorCode)
		}
		expectEOF(t, c)
	}
	roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(1, "PLAIN"))
	if got := roundTrip[*kmsg.SASLAuthenticateResponse](c, authenticate("\x00ann\x00secret")); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	if got := roundTrip[*kmsg.MetadataResponse](c, kmsg.NewPtrMetadataRequest()); len(got.Brokers) != 1 {
		t.Errorf("%+v", got)
	}
	// Clients before Kafka 1.0 send the token without SaslAuthenticate framing.
	for token, good := range map[string]bool{"\x00ann\x00secret": true, "\x00ann\x00wrong": false} {
		c := f.dial(t)
		roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(0, "PLAIN"))
		c.write(append(binary.BigEndian.AppendUint32(nil, uint32(len(token))), token...))
		if !good {
			expectEOF(t, c)
			continue
		}
		var size [4]byte
		if _, err := io.ReadFull(c.in, size[:]); err != nil || size != [4]byte{} {
			t.Fatalf("%v %v", size, err)
		}
		if got := roundTrip[*kmsg.MetadataResponse](c, kmsg.NewPtrMetadataRequest()); len(got.Brokers) != 1 {
			t.Errorf("%+v", got)
		}
	}
}

// saslExchange sends a handshake and one token, and returns the response to the token.
func saslExchange(c *client, mechanism, token string) *kmsg.SASLAuthenticateResponse {
	c.t.Helper()
	if got := roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(1, mechanism)); got.ErrorCode != 0 {
		c.t.Fatalf("%+v", got)
	}
	return roundTrip[*kmsg.SASLAuthenticateResponse](c, authenticate(token))
}

// Re-authentication (KIP-368) must keep the mechanism and the user, and no other request may
// interrupt it.
func TestReauthentication(t *testing.T) {
	const ann, bob = "\x00ann\x00secret", "\x00bob\x00secret"
	f := start(t, nil)
	f.listenSASLWith(t, &SASL{Mechanisms: []string{"PLAIN", "SCRAM-SHA-256"}, Passwords: map[string]string{"ann": "secret", "bob": "secret"},
		Lifetimes: map[string]time.Duration{"PLAIN": time.Hour}})
	in := func() *client {
		c := f.dial(t)
		for range 2 {
			got := saslExchange(c, "PLAIN", ann)
			if got.ErrorCode != 0 || got.SessionLifetimeMillis > 3_600_000 || got.SessionLifetimeMillis < 3_000_000 {
				t.Fatalf("%+v", got)
			}
			if got := roundTrip[*kmsg.MetadataResponse](c, kmsg.NewPtrMetadataRequest()); len(got.Brokers) != 1 {
				t.Fatalf("%+v", got)
			}
		}
		return c
	}
	for _, bad := range [][2]string{{"PLAIN", bob}, {"PLAIN", "\x00ann\x00wrong"}, {"SCRAM-SHA-256", "n,,n=ann,r=x"}} {
		c := in()
		if got := saslExchange(c, bad[0], bad[1]); got.ErrorCode != kerr.SaslAuthenticationFailed.Code {
			t.Errorf("%q: %+v", bad, got)
		}
		expectEOF(t, c)
	}
	c := in()
	roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(1, "PLAIN"))
	c.send(kmsg.NewPtrMetadataRequest())
	expectEOF(t, c)
}

// An expired session may still re-authenticate, but any other request closes the connection.
func TestSASLSessionExpires(t *testing.T) {
	f := start(t, nil)
	f.listenSASLWith(t, &SASL{Mechanisms: []string{"PLAIN"}, Passwords: map[string]string{"ann": "secret"}, Lifetimes: map[string]time.Duration{"PLAIN": 1}})
	c := f.dial(t)
	for range 2 {
		if got := saslExchange(c, "PLAIN", "\x00ann\x00secret"); got.ErrorCode != 0 {
			t.Fatalf("%+v", got)
		}
	}
	c.send(kmsg.NewPtrMetadataRequest())
	expectEOF(t, c)
	if got := strings.Join(f.logs.take(), "\n"); !strings.Contains(got, "the SASL session of ann expired") {
		t.Error(got)
	}
}

// Only failed authentications are delayed.
func TestFailedAuthenticationIsDelayed(t *testing.T) {
	const delay = 300 * time.Millisecond
	f := start(t, func(c *Config) { c.RefusalDelay = delay })
	f.listenSASLWith(t, &SASL{Mechanisms: []string{"PLAIN"}, Passwords: map[string]string{"ann": "secret"}})
	took := func(version int16, password string) time.Duration {
		c := f.dial(t)
		if got := roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(version, "PLAIN")); got.ErrorCode != 0 {
			t.Fatalf("%+v", got)
		}
		begun := time.Now()
		if token := "\x00ann\x00" + password; version == 0 {
			c.write(append(binary.BigEndian.AppendUint32(nil, uint32(len(token))), token...))
		} else {
			c.send(authenticate(token))
		}
		_, _ = c.in.ReadByte() // the response or EOF
		return time.Since(begun)
	}
	for version := range int16(2) {
		if wrong := took(version, "guess"); wrong < delay {
			t.Errorf("version %d: a wrong password is refused after %s", version, wrong)
		}
		waitFor(t, func() bool { return took(version, "secret") < delay }) // retried, in case the machine is busy
	}
}

// Pipelined fetches are not served after the SASL session expires.
func TestSessionExpiryDropsPipelinedFetches(t *testing.T) {
	share := kmsg.NewPtrShareFetchRequest()
	share.Version = 2
	for name, next := range map[string]kmsg.Request{"fetch": fetchOne(7, "t", 0, 1500, 1), "share fetch": share} {
		t.Run(name, func(t *testing.T) { testSessionExpiryDropsPipelinedFetches(t, next) })
	}
}

func testSessionExpiryDropsPipelinedFetches(t *testing.T, next kmsg.Request) {
	f := start(t, nil)
	if got := createTopic(f.dial(t), 5, "t", 1, 1, nil); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	f.listenSASLWith(t, &SASL{Mechanisms: []string{"PLAIN"}, Passwords: map[string]string{"ann": "secret"}, Lifetimes: map[string]time.Duration{"PLAIN": time.Second}})
	c := f.dial(t)
	saslExchange(c, "PLAIN", "\x00ann\x00secret")
	var ahead []byte
	for n, req := range []kmsg.Request{fetchOne(7, "t", 0, 1500, 1), next, next, next, next} {
		ahead = append(ahead, frameOf(req, int32(n))...)
	}
	c.write(ahead)
	answers := 0
	for {
		if _, _, err := c.frame(); err != nil {
			break
		}
		answers++
	}
	if answers > 1 {
		t.Errorf("%d fetches were answered; only the first began in time", answers)
	}
	if got := strings.Join(f.logs.take(), "\n"); !strings.Contains(got, "expired and the client did not re-authenticate") {
		t.Error(got)
	}
}

// As in Kafka, a session without an expiry cannot re-authenticate. The connection stays usable.
func TestNoReauthenticationWithoutExpiry(t *testing.T) {
	f := start(t, nil)
	f.listenSASL(t)
	c := f.dial(t)
	if got := saslExchange(c, "PLAIN", "\x00ann\x00secret"); got.ErrorCode != 0 || got.SessionLifetimeMillis != 0 {
		t.Fatalf("%+v", got)
	}
	if got := roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(1, "PLAIN")); got.ErrorCode != kerr.IllegalSaslState.Code {
		t.Errorf("%+v", got)
	}
	if got := roundTrip[*kmsg.SASLAuthenticateResponse](c, authenticate("\x00ann\x00secret")); got.ErrorCode != kerr.IllegalSaslState.Code {
		t.Errorf("%+v", got)
	}
	if got := roundTrip[*kmsg.MetadataResponse](c, kmsg.NewPtrMetadataRequest()); len(got.Brokers) != 1 {
		t.Errorf("%+v", got)
	}
}

// A wrong password is logged before the failure delay, which the client may not wait for. The log
// names the user only if it exists.
func TestFailedAuthenticationIsLoggedImmediately(t *testing.T) {
	for _, version := range []int16{0, 1} {
		for user, named := range map[string]bool{"ann": true, "s3cret": false} {
			f := start(t, func(c *Config) { c.RefusalDelay = time.Hour })
			f.listenSASL(t)
			c, token, line := f.dial(t), "\x00"+user+"\x00wrong", ""
			roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(version, "PLAIN"))
			if version == 0 {
				c.write(append(binary.BigEndian.AppendUint32(nil, uint32(len(token))), token...))
			} else {
				c.send(authenticate(token))
			}
			waitFor(t, func() bool {
				line += strings.Join(f.logs.take(), "\n")
				return strings.Contains(line, auth.ErrCredentials.Error())
			})
			if strings.Contains(line, "user "+user) != named {
				t.Errorf("handshake of version %d, user %s: %s", version, user, line)
			}
		}
	}
}

// dialPipe returns an in-memory SASL connection for synctest. Its sessions last an hour.
func (f *fixture) dialPipe(t *testing.T) *client {
	mine, theirs := net.Pipe()
	f.admit(theirs, Listener{Name: "SASL_PLAINTEXT", SASL: &SASL{Mechanisms: []string{"PLAIN"}, Passwords: map[string]string{"ann": "secret"},
		Lifetimes: map[string]time.Duration{"PLAIN": time.Hour}}})
	return &client{t: t, c: mine, in: bufio.NewReader(mine)}
}

// withFakeTime runs a subtest under synctest, with a broker that has topic "t" and no listener.
func withFakeTime(t *testing.T, name string, test func(*testing.T, *fixture)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, "127.0.0.1:1", func(c *Config) { c.IdleTimeout, c.RefusalDelay = 24*time.Hour, 100*time.Millisecond })
			defer f.Stop()
			f.raiseLevel(t)
			f.meta.mustApply(t, createT())
			test(t, f)
		})
	})
}

// A client that does not finish authenticating within LoginTimeout is disconnected, even if it keeps
// sending requests.
func TestAuthenticationTimeout(t *testing.T) {
	for name, c := range map[string]struct {
		again bool
		sends kmsg.Request // every 25 s
	}{
		"versions": {false, kmsg.NewPtrApiVersionsRequest()}, "handshakes": {false, handshake(1, "PLAIN")},
		"again": {true, handshake(1, "PLAIN")}, "again, by no mechanism": {true, handshake(1, "NONE")},
	} {
		withFakeTime(t, name, func(t *testing.T, f *fixture) {
			cl := f.dialPipe(t)
			if c.again {
				saslExchange(cl, "PLAIN", "\x00ann\x00secret")
				time.Sleep(50 * time.Second) // the first authentication's timer fires during the second
			}
			for i := range 3 {
				if i == 0 || name != "again" {
					roundTrip[kmsg.Response](cl, c.sends)
				}
				synctest.Wait()
				if f.Connections() != 1 {
					t.Fatal("disconnected before the timeout")
				}
				time.Sleep(25 * time.Second)
			}
			if got := strings.Join(f.logs.take(), "\n"); f.Connections() != 0 || !strings.Contains(got, "did not authenticate within 1m0s") {
				t.Errorf("%d connections; %s", f.Connections(), got)
			}
		})
	}
	withFakeTime(t, "the timeout starts with the handshake response", func(t *testing.T, f *fixture) {
		c, fetch := f.dialPipe(t), fetchOne(7, "t", 0, 50_000, 1)
		saslExchange(c, "PLAIN", "\x00ann\x00secret")
		before := []kmsg.Request{fetch, fetch, handshake(1, "PLAIN")}
		for _, req := range before {
			c.send(req)
		}
		for _, req := range before {
			c.receive(req)
		}
		time.Sleep(50 * time.Second)
		roundTrip[kmsg.Response](c, authenticate("\x00ann\x00secret"))
		time.Sleep(30 * time.Minute)
		roundTrip[kmsg.Response](c, kmsg.NewPtrMetadataRequest())
	})
}

// A long poll ends when the SASL session expires, and requests pipelined behind it are dropped.
func TestSessionExpiryEndsLongPolls(t *testing.T) {
	group := "g"
	for name, req := range map[string]kmsg.Request{
		"fetch": fetchOne(7, "t", 0, 50_000, 1),
		"share fetch": &kmsg.ShareFetchRequest{Version: 1, GroupID: new("s"), MemberID: &group, MaxWaitMillis: 50_000, MaxBytes: 1 << 20, MaxRecords: 1,
			Topics: []kmsg.ShareFetchRequestTopic{{Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}}},
	} {
		withFakeTime(t, name, func(t *testing.T, f *fixture) {
			if share, ok := req.(*kmsg.ShareFetchRequest); ok {
				topic, _ := f.meta.View().Topic("t")
				share.Topics[0].TopicID = topic.ID
			}
			c, begun := f.dialPipe(t), time.Now()
			saslExchange(c, "PLAIN", "\x00ann\x00secret")
			time.Sleep(time.Hour - time.Second)
			c.send(req)
			c.send(kmsg.NewPtrMetadataRequest())
			c.receive(req)
			if took := time.Since(begun); took != time.Hour {
				t.Errorf("the response arrived %s after authentication, want 1h", took)
			}
			c.expectClosed()
		})
	}
}

// A JoinGroup succeeds even if the SASL session expires while it waits, because a blocked member
// cannot re-authenticate.
func TestJoinGroupSurvivesSessionExpiry(t *testing.T) {
	withFakeTime(t, "join", func(t *testing.T, f *fixture) {
		other, err := f.meta.Ask(t.Context(), "other", acl.Client{Host: "h"}, joinRequest(3, "", nil)) // the next join blocks on this member
		if err != nil {
			t.Fatal(err)
		}
		c, join := f.dialPipe(t), joinRequest(3, "", nil)
		saslExchange(c, "PLAIN", "\x00ann\x00secret")
		time.Sleep(time.Hour - time.Second)
		c.send(join)
		time.Sleep(2 * time.Second)
		if _, err := f.meta.Ask(t.Context(), "other", acl.Client{Host: "h"}, &kmsg.LeaveGroupRequest{Group: "g", MemberID: other.(*kmsg.JoinGroupResponse).MemberID}); err != nil {
			t.Fatal(err)
		}
		joined := c.receive(join).(*kmsg.JoinGroupResponse)
		if joined.ErrorCode != 0 {
			t.Fatalf("the join is answered with error %d", joined.ErrorCode)
		}
		saslExchange(c, "PLAIN", "\x00ann\x00secret")
		if synced := roundTrip[*kmsg.SyncGroupResponse](c, &kmsg.SyncGroupRequest{Group: "g", MemberID: joined.MemberID, Generation: joined.Generation}); synced.ErrorCode != 0 {
			t.Errorf("after re-authentication: error %d", synced.ErrorCode)
		}
	})
}

// SCRAM responses do not reveal whether a user exists.
func TestSCRAMPreventsUserEnumeration(t *testing.T) {
	begin := func(f *fixture, name string) (c *client, nonce, salt, iterations string) {
		t.Helper()
		c = f.dial(t)
		got := saslExchange(c, "SCRAM-SHA-256", "n,,n="+name+",r=x")
		parts := strings.Split(string(got.SASLAuthBytes), ",")
		if got.ErrorCode != 0 || len(parts) != 3 {
			t.Fatalf("%s: %+v", name, got)
		}
		raw, _ := base64.StdEncoding.DecodeString(parts[1][2:])
		return c, parts[0], string(raw), parts[2]
	}
	node := func(secret, salt string) *fixture {
		f := start(t, func(c *Config) { c.Secret = func() []byte { return []byte(secret) } })
		f.listenSASL(t)
		f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "users", Name: "ann", ZnodeVersion: -1,
			Entries: []*statepb.ConfigEntry{{Name: "SCRAM-SHA-256", Value: auth.Format(auth.NewCredentials(sha256.New, []byte("secret"), []byte(salt), 5000))}}}}})
		return f
	}
	for salt, form := range map[string]string{ // salt formats of barnabas, Java and other tools
		"MFRGGZDFMZTWQ2LKNNWG23TPOA": `^[A-Z2-7]{26}$`, "1k3f0a9zq8w7e6r5t4y3u2i1o0": `^1?[0-9a-z]{24,25}$`, strings.Repeat("\xfe", 40): `^[0-9a-f]{80}$`,
	} {
		f := node("ours", salt)
		_, _, bob, iterations := begin(f, "bob")
		shown := bob
		if salt[0] == 0xfe {
			shown = hex.EncodeToString([]byte(bob))
		}
		if !regexp.MustCompile(form).MatchString(shown) || iterations != "i=5000" {
			t.Errorf("the real salt is %q, but the decoy is %q with %s", salt, bob, iterations)
		}
		_, _, elsewhere, _ := begin(node("ours", salt), "bob")
		_, _, guessed, _ := begin(node("guessed", salt), "bob")
		_, _, cat, _ := begin(f, "cat")
		if elsewhere != bob || guessed == bob || cat == bob {
			t.Errorf("salts: %q, on another node %q, with another secret %q, of another name %q", bob, elsewhere, guessed, cat)
		}
	}
	messages := map[string]bool{}
	for name, why := range map[string]string{"ann": "for user ann", "s3cret": "the user has no credentials"} {
		f := node("ours", "salt")
		c, nonce, _, _ := begin(f, name)
		got := roundTrip[*kmsg.SASLAuthenticateResponse](c, authenticate("c=biws,"+nonce+",p="+base64.StdEncoding.EncodeToString(make([]byte, sha256.Size))))
		if got.ErrorCode != kerr.SaslAuthenticationFailed.Code {
			t.Fatalf("%s: %+v", name, got)
		}
		messages[*got.ErrorMessage] = true
		if line := strings.Join(f.logs.take(), "\n"); !strings.Contains(line, why) || strings.Contains(line, "s3cret") {
			t.Errorf("%s: %s", name, line)
		}
	}
	if len(messages) != 1 {
		t.Errorf("the error messages differ: %v", messages)
	}
}

// Appended records are acknowledged before session expiry closes the connection. Otherwise a
// non-idempotent producer would duplicate them.
func TestAppendsAreAcknowledgedAfterSessionExpiry(t *testing.T) {
	produce := func(t *testing.T) kmsg.Request {
		req := produceOne(7, -1, "t", 0, batch(t, "x"))
		req.TimeoutMillis = math.MaxInt32
		return req
	}
	// The session expires while two batches await replication. The client then sends late.
	begin := func(t *testing.T, f *fixture, late kmsg.Request) (c *client, followers chan struct{}) {
		followers = make(chan struct{})
		f.parts.hold = followers
		c = f.dialPipe(t)
		saslExchange(c, "PLAIN", "\x00ann\x00secret")
		time.Sleep(time.Hour - time.Second)
		c.send(produce(t))
		c.send(produce(t))
		time.Sleep(2 * time.Second)
		c.send(late)
		synctest.Wait()
		return c, followers
	}
	for name, late := range map[string]kmsg.Request{"produce": produce(t), "metadata": kmsg.NewPtrMetadataRequest()} {
		withFakeTime(t, name, func(t *testing.T, f *fixture) {
			c, followers := begin(t, f, late)
			close(followers)
			for i := range int64(2) {
				if got := c.receive(produce(t)).(*kmsg.ProduceResponse).Topics[0].Partitions[0]; got.ErrorCode != 0 || got.BaseOffset != i {
					t.Errorf("batch %d: %+v", i, got)
				}
			}
			if synctest.Wait(); f.Connections() != 1 {
				t.Error("the connection closed together with the responses, which makes kafka-python drop them")
			}
			c.expectClosed()
			if l, _ := f.parts.log("t", 0); l.end != 2 {
				t.Errorf("the log has %d records, want 2", l.end)
			}
		})
	}
	for name, lasts := range map[string]time.Duration{"behind a request that comes in time": 0, "behind one that comes too late": 2 * time.Second} {
		withFakeTime(t, name, func(t *testing.T, f *fixture) {
			f.parts.hold = make(chan struct{})
			c, between := f.dialPipe(t), kmsg.NewPtrMetadataRequest()
			c.send(&kmsg.ApiVersionsRequest{Version: 99}) // the first request of a client newer than the broker
			c.receive(&kmsg.ApiVersionsRequest{})
			saslExchange(c, "PLAIN", "\x00ann\x00secret")
			time.Sleep(time.Hour - time.Second)
			c.send(produce(t))
			c.send(between)
			c.send(produce(t))
			time.Sleep(lasts)
			close(f.parts.hold)
			c.receive(produce(t))
			answered := id.Offset(1)
			if lasts == 0 {
				c.receive(between)
				c.receive(produce(t))
				answered++
			} else {
				c.expectClosed()
			}
			synctest.Wait()
			if l, _ := f.parts.log("t", 0); l.end != answered {
				t.Errorf("%d records were appended, but %d acknowledged", l.end, answered)
			}
		})
	}
	withFakeTime(t, "the wait is bounded", func(t *testing.T, f *fixture) {
		begin(t, f, produce(t))
		time.Sleep(time.Minute)
		if synctest.Wait(); f.Connections() != 0 {
			t.Error("the connection is still open")
		}
	})
}
