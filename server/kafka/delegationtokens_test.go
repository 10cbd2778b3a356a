package kafka

import (
	"context"
	"encoding/base64"
	"errors"
	"log/slog"
	"net"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/server/kafka/delegation"
)

// tokenFixture is a broker with delegation tokens enabled. Every user's password is "secret".
type tokenFixture struct {
	*fixture
	t *testing.T
}

func (f tokenFixture) as(by sasl.Mechanism) *kgo.Client {
	f.t.Helper()
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) { // Metadata advertises only the PLAINTEXT listener
		return new(net.Dialer).DialContext(ctx, network, f.addr)
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(f.addr), kgo.SASL(by), kgo.RequestRetries(0), kgo.Dialer(dial))
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(cl.Close)
	return cl
}

func (f tokenFixture) user(name string) *kgo.Client {
	return f.as(plain.Auth{User: name, Pass: "secret"}.AsMechanism())
}

// allow adds an Allow ACL for a principal.
func (f tokenFixture) allow(who string, n permission) {
	f.t.Helper()
	if fault := f.handlers.changeList(context.Background(), acl.Pattern{Type: n.typ, Name: n.name}, func(now []acl.Entry) []acl.Entry {
		return append(now, acl.Entry{Principal: who, Host: "*", Operation: n.op, Allow: true})
	}); fault != nil {
		f.t.Fatal(fault)
	}
}

func mustRequest[R kmsg.Response](t *testing.T, cl *kgo.Client, req kmsg.Request) R {
	t.Helper()
	resp, err := cl.Request(t.Context(), req)
	if err != nil {
		t.Fatalf("%T: %v", req, err)
	}
	return resp.(R)
}

func createToken(renewers ...string) *kmsg.CreateDelegationTokenRequest {
	req := kmsg.NewPtrCreateDelegationTokenRequest()
	req.MaxLifetimeMillis = -1
	for _, r := range renewers {
		req.Renewers = append(req.Renewers, kmsg.CreateDelegationTokenRequestRenewer{PrincipalType: "User", PrincipalName: r})
	}
	return req
}

func visibleTokens(t *testing.T, cl *kgo.Client) (ids []string) {
	t.Helper()
	got := mustRequest[*kmsg.DescribeDelegationTokenResponse](t, cl, kmsg.NewPtrDescribeDelegationTokenRequest())
	if got.ErrorCode != 0 {
		t.Fatal(got.ErrorCode)
	}
	for _, d := range got.TokenDetails {
		ids = append(ids, d.TokenID)
	}
	return ids
}

func renew(hmac []byte, ms int64) *kmsg.RenewDelegationTokenRequest {
	req := kmsg.NewPtrRenewDelegationTokenRequest()
	req.HMAC, req.RenewTimeMillis = hmac, ms
	return req
}

func expire(hmac []byte, ms int64) *kmsg.ExpireDelegationTokenRequest {
	req := kmsg.NewPtrExpireDelegationTokenRequest()
	req.HMAC, req.ExpiryPeriodMillis = hmac, ms
	return req
}

func startWithTokens(t *testing.T) tokenFixture {
	f := start(t, func(c *Config) {
		c.Authorizer = authorizer.New(acl.Policy{SuperUsers: []string{"User:root"}}, slog.New(slog.DiscardHandler))
		c.Delegation = Delegation{Key: "the key of the cluster", MaxLifetime: time.Hour, Expiry: time.Minute}
	})
	f.meta.mustApply(t, createT())
	f.listenSASLWith(t, &SASL{Mechanisms: []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"}, Passwords: map[string]string{"ann": "secret", "bob": "secret", "cat": "secret"}})
	return tokenFixture{f, t}
}

// Until it expires, a token authenticates as its owner. It cannot be used to create more tokens.
func TestDelegationTokenAuthentication(t *testing.T) {
	f := startWithTokens(t)
	f.allow("User:ann", permission{acl.Describe, acl.Topic, "t"})
	created := mustRequest[*kmsg.CreateDelegationTokenResponse](t, f.user("ann"), createToken())
	if created.ErrorCode != 0 ||
		created.PrincipalName != "ann" ||
		created.TokenRequesterPrincipalName != "ann" ||
		created.ExpiryTimestamp-created.IssueTimestamp != 60_000 ||
		created.MaxTimestamp-created.IssueTimestamp != 3_600_000 {
		t.Fatalf("%+v", created)
	}
	hmac := base64.StdEncoding.EncodeToString(created.HMAC)
	z, ok := f.meta.View().Znode(delegation.Path(created.TokenID))
	if !ok || strings.Contains(string(z.Data), hmac) {
		t.Errorf("%s", z.Data)
	}
	token := scram.Auth{User: created.TokenID, Pass: hmac, IsToken: true}
	for _, m := range []sasl.Mechanism{token.AsSha256Mechanism(), token.AsSha512Mechanism()} {
		cl := f.as(m)
		if got := mustRequest[*kmsg.MetadataResponse](t, cl, metadataRequest(12, "t")).Topics[0].ErrorCode; got != 0 {
			t.Errorf("the token lacks its owner's permissions: error %d", got)
		}
		if got := mustRequest[*kmsg.CreateDelegationTokenResponse](t, cl, createToken()).ErrorCode; got != kerr.DelegationTokenRequestNotAllowed.Code {
			t.Errorf("creating a token in a token session: error %d", got)
		}
	}
	refused := func(what string, a scram.Auth) {
		t.Helper()
		if _, err := f.as(a.AsSha256Mechanism()).Request(t.Context(), kmsg.NewPtrMetadataRequest()); !errors.Is(err, kerr.SaslAuthenticationFailed) {
			t.Errorf("%s: %v", what, err)
		}
	}
	refused("wrong HMAC", scram.Auth{User: created.TokenID, Pass: "x" + hmac, IsToken: true})
	refused("a token as a user", scram.Auth{User: created.TokenID, Pass: hmac})
	refused("a user as a token", scram.Auth{User: "ann", Pass: "secret", IsToken: true})
	if got := mustRequest[*kmsg.ExpireDelegationTokenResponse](t, f.user("ann"), expire(created.HMAC, -1)); got.ErrorCode != 0 {
		t.Errorf("%+v", got)
	}
	refused("an expired token", token)
	if log := strings.Join(f.logs.take(), "\n"); strings.Contains(log, hmac) || strings.Contains(log, "the key of") {
		t.Errorf("the log leaks a secret: %s", log)
	}
}

func TestDelegationTokensAreBounded(t *testing.T) {
	f := startWithTokens(t)
	if got := mustRequest[*kmsg.CreateDelegationTokenResponse](t, f.user("ann"), createToken(slices.Repeat([]string{"bob"}, maxRenewers+1)...)); got.ErrorCode != kerr.PolicyViolation.Code {
		t.Errorf("%d renewers: %+v", maxRenewers+1, got)
	}
	if got := mustRequest[*kmsg.CreateDelegationTokenResponse](t, f.user("ann"), createToken(strings.Repeat("%", 10_000))); got.ErrorCode != kerr.PolicyViolation.Code {
		t.Errorf("a renewer with a long name: error %d", got.ErrorCode)
	}
}

// Owners and renewers can describe, renew and expire a token. Describing other users' tokens, or
// creating tokens for them, requires an ACL.
func TestDelegationTokens(t *testing.T) {
	f := startWithTokens(t)
	ann, bob, cat := f.user("ann"), f.user("bob"), f.user("cat")
	created := mustRequest[*kmsg.CreateDelegationTokenResponse](t, ann, createToken("bob"))
	sees := func(who string, cl *kgo.Client, want string) {
		t.Helper()
		if got := strings.Join(visibleTokens(t, cl), " "); got != want {
			t.Errorf("%s sees %q, want %q", who, got, want)
		}
	}
	sees("ann", ann, created.TokenID)
	sees("bob", bob, created.TokenID)
	sees("cat", cat, "")
	f.allow("User:cat", permission{acl.Describe, acl.DelegationToken, created.TokenID})
	sees("cat", cat, created.TokenID)
	if got := mustRequest[*kmsg.RenewDelegationTokenResponse](t, cat, renew(created.HMAC, -1)); got.ErrorCode != kerr.DelegationTokenOwnerMismatch.Code || got.ExpiryTimestamp != -1 {
		t.Errorf("%+v", got)
	}
	if got := mustRequest[*kmsg.RenewDelegationTokenResponse](t, bob, renew(created.HMAC, 30_000)); got.ErrorCode != 0 || got.ExpiryTimestamp >= created.ExpiryTimestamp {
		t.Errorf("%+v", got)
	}
	if got := mustRequest[*kmsg.RenewDelegationTokenResponse](t, bob, renew([]byte("x"), 1000)); got.ErrorCode != kerr.DelegationTokenNotFound.Code {
		t.Errorf("%+v", got)
	}
	if got := mustRequest[*kmsg.ExpireDelegationTokenResponse](t, ann, expire(created.HMAC, 7_200_000)); got.ErrorCode != 0 || got.ExpiryTimestamp != created.MaxTimestamp {
		t.Errorf("%+v", got)
	}
	if got := mustRequest[*kmsg.ExpireDelegationTokenResponse](t, bob, expire(created.HMAC, -1)); got.ErrorCode != 0 {
		t.Errorf("%+v", got)
	}
	sees("ann", ann, "")
	log := strings.Join(f.logs.take(), "\n")
	for _, want := range []string{`principal=User:cat.*does not belong to`, `principal=User:bob.*no token has this HMAC`} {
		if !regexp.MustCompile("not authorized.*" + want).MatchString(log) {
			t.Errorf("the log does not say %s: %s", want, log)
		}
	}

	user, name := "User", "ann"
	forAnn := createToken()
	forAnn.OwnerPrincipalType, forAnn.OwnerPrincipalName = &user, &name
	if got := mustRequest[*kmsg.CreateDelegationTokenResponse](t, bob, forAnn); got.ErrorCode != kerr.DelegationTokenAuthorizationFailed.Code || len(got.HMAC) > 0 {
		t.Errorf("%+v", got)
	}
	f.allow("User:bob", permission{acl.CreateTokens, acl.User, "User:ann"})
	created = mustRequest[*kmsg.CreateDelegationTokenResponse](t, bob, forAnn)
	if created.ErrorCode != 0 || created.PrincipalName != "ann" || created.TokenRequesterPrincipalName != "bob" {
		t.Errorf("%+v", created)
	}
	sees("ann", ann, created.TokenID)
	sees("bob", bob, "")
	f.allow("User:bob", permission{acl.DescribeTokens, acl.User, "User:ann"})
	sees("bob", bob, created.TokenID)

	wrong := createToken("x")
	wrong.Renewers[0].PrincipalType = "Group"
	if got := mustRequest[*kmsg.CreateDelegationTokenResponse](t, ann, wrong); got.ErrorCode != kerr.InvalidPrincipalType.Code {
		t.Errorf("%+v", got)
	}
}

// The token APIs reject unauthenticated clients, and are disabled without a secret key.
func TestNoDelegationTokens(t *testing.T) {
	f := start(t, nil)
	check := func(c *client, want int16) {
		t.Helper()
		for _, a := range served() {
			if a.key < 38 || a.key > 41 {
				continue
			}
			for _, v := range versions(a.max) {
				if codes := errorCodes(reflect.ValueOf(roundTrip[kmsg.Response](c, a.newRequest(v)))); len(codes) != 1 || codes[0] != want {
					t.Errorf("%s v%d: %v, want %d", a.name, v, codes, want)
				}
			}
		}
	}
	check(f.dial(t), kerr.DelegationTokenRequestNotAllowed.Code)
	if log := strings.Join(f.logs.take(), "\n"); !strings.Contains(log, "not authorized") {
		t.Errorf("the log has no refusal: %s", log)
	}
	f.listenSASL(t)
	c := f.dial(t)
	saslExchange(c, "PLAIN", "\x00ann\x00secret")
	check(c, kerr.DelegationTokenAuthDisabled.Code)
}

// A SCRAM exchange fails if its password or token is revoked before the final message.
func TestSCRAMFailsIfRevokedMidExchange(t *testing.T) {
	f := startWithTokens(t)
	ann := f.user("ann")
	for _, c := range []struct {
		what   string
		change func(hmac []byte)
		byID   bool
		want   int16
	}{
		{"a password", func([]byte) {}, false, 0},
		{"a token", func([]byte) {}, true, 0},
		{"a password that was reset", func([]byte) { f.meta.mustApply(t, scramUser(t, "ann")) }, false, kerr.SaslAuthenticationFailed.Code},
		{"a token that was deleted", func(hmac []byte) { mustRequest[*kmsg.ExpireDelegationTokenResponse](t, ann, expire(hmac, -1)) }, true, kerr.SaslAuthenticationFailed.Code},
	} {
		f.meta.mustApply(t, scramUser(t, "ann"))
		token := mustRequest[*kmsg.CreateDelegationTokenResponse](t, ann, createToken())
		by := scram.Auth{User: "ann", Pass: "secret"}
		if c.byID {
			by = scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}
		}
		session, first, err := by.AsSha256Mechanism().Authenticate(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		conn := f.dial(t)
		_, last, err := session.Challenge(saslExchange(conn, "SCRAM-SHA-256", string(first)).SASLAuthBytes)
		if err != nil {
			t.Fatal(err)
		}
		c.change(token.HMAC)
		if got := roundTrip[*kmsg.SASLAuthenticateResponse](conn, authenticate(string(last))); got.ErrorCode != c.want {
			t.Errorf("%s: error %d, want %d", c.what, got.ErrorCode, c.want)
		}
	}
}
