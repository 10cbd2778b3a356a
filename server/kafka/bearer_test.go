package kafka

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"io"
	"log/slog"
	"math/rand"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/interop/oauthbearer"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka/auth"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

// newOAuthConfig returns an OAUTHBEARER listener configuration and a function that signs JWTs for
// it.
func newOAuthConfig(t testing.TB) (*SASL, func(user string, lasts time.Duration) string) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "keys.json")
	text, _ := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: public, KeyID: "one"}}})
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	v, err := oauthbearer.New(oauthbearer.Config{Keys: "file://" + file, ScopeClaim: "scope", SubClaim: "sub"}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: private}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return &SASL{Mechanisms: []string{"OAUTHBEARER"}, Tokens: v}, func(user string, lasts time.Duration) string {
		now := time.Now()
		text, err := jwt.Signed(signer).Claims(jwt.Claims{Subject: user, IssuedAt: jwt.NewNumericDate(now), Expiry: jwt.NewNumericDate(now.Add(lasts))}).Serialize()
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
}

// A valid JWT opens a session that lasts until the token expires. As in Kafka, an invalid one gets
// an error challenge, and authentication fails once the client acknowledges it.
func TestOAuthBearerAuthentication(t *testing.T) {
	f := start(t, nil)
	by, token := newOAuthConfig(t)
	by.Lifetimes = map[string]time.Duration{"OAUTHBEARER": 2 * time.Hour}
	f.listenSASLWith(t, by)
	good := token("ann", time.Hour)
	for _, input := range []string{
		"n,,\x01auth=Bearer " + good + "\x01\x01", "n,a=ann,\x01auth=bearer  " + good + "\x01\x01", "n,,\x01traceId=1 2\x01auth=Bearer " + good + "\x01logicalCluster=x\x01\x01",
	} {
		c := f.dial(t)
		if got := saslExchange(c, "OAUTHBEARER", input); got.ErrorCode != 0 || len(got.SASLAuthBytes) > 0 || got.SessionLifetimeMillis < 3_000_000 || got.SessionLifetimeMillis > 3_600_000 {
			t.Errorf("%q: %+v", input, got)
		}
		if got := roundTrip[*kmsg.MetadataResponse](c, kmsg.NewPtrMetadataRequest()); len(got.Brokers) != 1 {
			t.Errorf("%+v", got)
		}
	}
	for _, input := range []string{"", "n,,", "n,,\x01\x01", "n,,\x01auth=Bearer " + good, "n,,\x01auth=Basic " + good + "\x01\x01", "y,,\x01auth=Bearer " + good + "\x01\x01",
		"n,a=bob,\x01auth=Bearer " + good + "\x01\x01", "\x01"} {
		c := f.dial(t)
		if got := saslExchange(c, "OAUTHBEARER", input); got.ErrorCode != kerr.SaslAuthenticationFailed.Code {
			t.Errorf("%q: %+v", input, got)
		}
		expectEOF(t, c)
	}
	f.logs.take()
	const status = `{"status":"invalid_token"}`
	for _, confirms := range []bool{true, false} {
		c, old := f.dial(t), token("ann", -time.Hour)
		if got := saslExchange(c, "OAUTHBEARER", "n,,\x01auth=Bearer "+old+"\x01\x01"); got.ErrorCode != 0 || string(got.SASLAuthBytes) != status || got.SessionLifetimeMillis != 0 {
			t.Errorf("%+v", got)
		}
		if confirms {
			if got := roundTrip[*kmsg.SASLAuthenticateResponse](c, authenticate("\x01")); got.ErrorCode != kerr.SaslAuthenticationFailed.Code || got.ErrorMessage == nil || *got.ErrorMessage != status {
				t.Errorf("%+v", got)
			}
			expectEOF(t, c)
		} else {
			c.send(kmsg.NewPtrMetadataRequest())
			_, _ = io.Copy(io.Discard, c.in)
		}
		var log string
		waitFor(t, func() bool {
			log += strings.Join(f.logs.take(), "\n")
			return strings.Contains(log, "OAUTHBEARER failed")
		})
		if !strings.Contains(log, "expired") || strings.Contains(log, old) {
			t.Errorf("the log lacks the reason or leaks the token: %s", log)
		}
	}
}

// FuzzSASL sends arbitrary messages to each mechanism. None may panic or authenticate a user.
func FuzzSASL(f *testing.F) {
	by, token := newOAuthConfig(f)
	by.Mechanisms, by.Passwords = []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"}, map[string]string{"ann": "a long secret that nobody guesses"}
	meta := newMeta(f)
	c := auth.NewCredentials(sha256.New, []byte("a long secret"), []byte("salt"), auth.MinIterations)
	meta.mustApply(f, &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "users", Name: "ann", ZnodeVersion: -1, Entries: []*statepb.ConfigEntry{
		{Name: "SCRAM-SHA-256", Value: auth.Format(c)}}}}})
	for i, input := range []string{"\x00ann\x00secret", "n,,n=ann,r=abc", "n,a=ann,n=ann,r=abc,tokenauth=true", "c=biws,r=abc,p=AAAA", "n,,\x01auth=Bearer " + token("ann", -time.Hour) + "\x01\x01", "\x01"} {
		f.Add(uint8(i), []byte(input), []byte("\x01"))
		f.Add(uint8(i/2), []byte(input), []byte(input))
	}
	f.Fuzz(func(t *testing.T, which uint8, first, second []byte) {
		l := &auth.Session{Config: (*auth.Config)(by), Secret: func() []byte { return nil }}
		if !l.Begin(by.Mechanisms[int(which)%len(by.Mechanisms)], 1) {
			t.Fatal("no such mechanism")
		}
		for _, input := range [][]byte{first, second} {
			if _, err := l.Step(t.Context(), meta.View(), input); err != nil {
				break
			}
		}
		if l.User != "" {
			t.Errorf("%q and %q authenticated as %q", first, second, l.User)
		}
	})
}

// The parsers for OAUTHBEARER messages and client software names agree with Kafka's regular
// expressions.
func TestUnauthenticatedInputIsParsedLikeKafka(t *testing.T) {
	form := regexp.MustCompile(`^n,(?:a=([^,]*))?,\x01(?:[A-Za-z]+=[\x21-\x7e \t\r\n]+\x01)+\x01$`)
	bearer := regexp.MustCompile(`\x01auth=(?i:bearer) +([-_.A-Za-z0-9]+)\x01`)
	software := regexp.MustCompile(`^[a-zA-Z0-9](?:[a-zA-Z0-9.-]*[a-zA-Z0-9])?$`)
	random := rand.New(rand.NewSource(int64(testtool.Seed(t))))
	parts := []string{"n,", "a=", "a=bob", ",", "\x01", "\x01", "\x01\x01", "auth=", "auth=Bearer ", "\x01auth=bEARER  a.b-c_9", "auth=Bearer a b", "x=1", "=", " ", "\n", "\x00", "é", "1.2", "-", "K", "\xff", "@", "["}
	good := 0
	for range 50_000 {
		input := ""
		if random.Intn(2) == 0 {
			input = "n,,\x01auth=Bearer x"
		}
		for range random.Intn(7) {
			input += parts[random.Intn(len(parts))]
		}
		f, b := form.FindStringSubmatch(input), bearer.FindStringSubmatch(input)
		as, token, ok := auth.ParseBearer(input)
		if want := f != nil && b != nil; ok != want || ok && (as != f[1] || token != b[1]) {
			t.Fatalf("%q: %q %q %t, want %q %q", input, as, token, ok, f, b)
		}
		if ok {
			good++
		}
		if softwareName(input) != software.MatchString(input) {
			t.Fatalf("softwareName(%q) = %t", input, softwareName(input))
		}
	}
	if good == 0 {
		t.Error("no valid message was generated")
	}
}

// The largest input accepted before authentication is cheap to parse.
func TestUnauthenticatedInputIsCheapToParse(t *testing.T) {
	long := strings.Repeat("aB0.", transport.SmallFrame/4)
	for name, read := range map[string]func(){
		"a token": func() { auth.ParseBearer("n,,\x01auth=Bearer " + long + "\x01\x01") }, "many pairs": func() {
			auth.ParseBearer("n,," + strings.Repeat("\x01auth=Bearer a b", transport.SmallFrame/16) + "\x01\x01")
		},
		"software name": func() { softwareName(long + "x") },
	} {
		best := time.Hour
		for range 50 {
			begun := time.Now()
			read()
			best = min(best, time.Since(begun))
		}
		if best > 20*time.Millisecond { // about 0.1 ms on an idle machine without the race detector
			t.Errorf("%s takes %s", name, best)
		}
	}
}

// A connection may present only one invalid token, and the failure is always logged. Otherwise a
// client could try thousands per second unnoticed.
func TestOneBearerTokenAttemptPerConnection(t *testing.T) {
	f := start(t, nil)
	by, token := newOAuthConfig(t)
	f.listenSASLWith(t, by)
	bad, good := "n,,\x01auth=Bearer "+token("ann", -time.Hour)+"\x01\x01", "n,,\x01auth=Bearer "+token("ann", time.Hour)+"\x01\x01"
	logged := func() {
		t.Helper()
		waitFor(t, func() bool { return strings.Contains(strings.Join(f.logs.take(), "\n"), "token is expired") })
	}
	c := f.dial(t)
	saslExchange(c, "OAUTHBEARER", bad)
	if got := roundTrip[*kmsg.SASLAuthenticateResponse](c, authenticate(good)); got.ErrorCode != kerr.SaslAuthenticationFailed.Code {
		t.Fatalf("a second token: %+v", got)
	}
	logged()

	c = f.dial(t)
	saslExchange(c, "OAUTHBEARER", bad)
	c.send(handshake(1, "OAUTHBEARER"))
	if _, _, err := c.frame(); err == nil {
		t.Fatal("a second handshake was accepted")
	}
	logged()

	c = f.dial(t) // handshake v0: the token has no SaslAuthenticate framing
	roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(0, "OAUTHBEARER"))
	c.write(append(binary.BigEndian.AppendUint32(nil, uint32(len(bad))), bad...))
	if _, _, err := c.frame(); err != nil {
		t.Fatal(err)
	}
	_ = c.c.Close()
	logged()
}
