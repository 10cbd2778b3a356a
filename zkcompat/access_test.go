package zkcompat_test

import (
	"crypto/ed25519"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/kerberos/kerberostest"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// want sends a request and checks the code of its response.
func (c *rawClient) want(code jute.Code, op jute.Op, rec appender) {
	c.t.Helper()
	if m, _ := c.call(op, rec); m.Err != code {
		c.t.Errorf("%v %.200s: %v, want %v", op, fmt.Sprintf("%+v", rec), m.Err, code)
	}
}

func (c *rawClient) wantClosed() {
	c.t.Helper()
	if ended, more := c.closed(time.Minute); !ended {
		c.t.Errorf("the connection is still open: %v", more)
	}
}

func (c *rawClient) addDigest(credentials string) {
	c.t.Helper()
	c.must(jute.OpAuth, &jute.AuthRequest{Scheme: "digest", Auth: []byte(credentials)})
}

func digestOf(credentials string) string {
	user, _, _ := strings.Cut(credentials, ":")
	sum := sha1.Sum([]byte(credentials))
	return user + ":" + base64.StdEncoding.EncodeToString(sum[:])
}

func createFor(path, scheme, id string) *jute.CreateRequest {
	return &jute.CreateRequest{Path: path, ACL: []jute.ACL{{Perms: jute.PermAll, Scheme: scheme, ID: id}}}
}

// The rules are those of isValid in ZooKeeper's authentication providers.
func TestACLEntriesAreValidated(t *testing.T) {
	_, addr := serve(t, newBackend(t), nil)
	c := session(t, addr)
	const longestName = 16<<10 - (12 + len("sasl")) - (12 + len("worldanyone")) // with the encoding of two entries
	for code, entries := range map[jute.Code][]string{
		jute.OK: {
			"world:anyone", "digest:ann:hash", "sasl:ann", "x509:CN=ann", "ip:10.0.0.1", "ip:10.0.0.1/0", "ip:10.0.0.1/32", "ip:::1/128",
			"sasl:" + strings.Repeat("a", longestName),
		},
		jute.InvalidACL: {
			"world:ann", "auth:", "digest:ann", "digest:ann:", "digest:a:b:c", "sasl:", "x509:", "other:ann",
			"ip:host", "ip:host/0", "ip:10.0.0.1/", "ip:10.0.0.1/-1", "ip:10.0.0.1/33",
			"sasl:" + strings.Repeat("a", longestName+1),
		},
	} {
		for _, entry := range entries {
			scheme, id, _ := strings.Cut(entry, ":")
			request := createFor("/n", scheme, id)
			request.Flags = jute.FlagSequential
			request.ACL = append(request.ACL, jute.ACL{Perms: jute.PermAll, Scheme: "world", ID: "anyone"})
			c.want(code, jute.OpCreate, request)
		}
	}
}

func TestIPSchemeMatchesTheClientsAddress(t *testing.T) {
	_, addr := serve(t, newBackend(t), nil)
	c := session(t, addr)
	for i, entry := range []struct {
		id   string
		want jute.Code
	}{{"127.0.0.1", jute.OK}, {"127.0.0.2", jute.NoAuth}, {"127.0.0.2/30", jute.OK}, {"127.0.0.2/31", jute.NoAuth}, {"::1", jute.NoAuth}} {
		path := fmt.Sprint("/", i)
		c.must(jute.OpCreate, createFor(path, "ip", entry.id))
		c.want(entry.want, jute.OpGetData, pathWatch(path))
	}
}

func TestSuperDigestBypassesZnodeACLs(t *testing.T) {
	_, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.SuperDigest = digestOf("super:s") })
	c := session(t, addr)
	c.must(jute.OpCreate, createFor("/n", "sasl", "ann"))
	c.addDigest("super:wrong")
	c.want(jute.NoAuth, jute.OpGetData, pathWatch("/n"))
	c.addDigest("super:s")
	c.addDigest("later:l")
	c.want(jute.OK, jute.OpGetData, pathWatch("/n"))
}

func TestSetACLAdmitsOnlyAdministrators(t *testing.T) {
	for _, c := range []struct {
		admins       []string
		user, digest string
		want         jute.Code
	}{
		{nil, "", "", jute.NoAuth},
		{nil, "", "any:name", jute.NoAuth},
		{nil, "", "super:s", jute.NoNode},
		{nil, "bob", "", jute.NoNode},
		{[]string{"User:alice"}, "alice", "", jute.NoNode},
		{[]string{"User:alice"}, "bob", "", jute.NoAuth},
	} {
		var log testtool.Log
		_, addr := serve(t, newBackend(t), func(cfg *zkcompat.Config) {
			withUsers(cfg)
			cfg.SetACL = true
			cfg.Admins = c.admins
			cfg.SuperDigest = digestOf("super:s")
			cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
		})
		client := session(t, addr)
		if c.user != "" {
			client.authenticate(c.user, c.user[:1])
		}
		if c.digest != "" {
			client.addDigest(c.digest)
		}
		client.must(jute.OpCreate, createFor("/private", "sasl", "nobody"))
		client.call(jute.OpGetData, pathWatch("/private"))
		if strings.Contains(log.String(), "zookeeper.set.acl") {
			t.Errorf("%+v: the setting is blamed for a znode's ACL: %s", c, log.String())
		}
		client.want(c.want, jute.OpGetChildren, pathWatch("/delegation_token/tokens"))
		client.want(c.want, jute.OpDelete, &jute.PathVersion{Path: "/admin/none", Version: -1})
		if explained := strings.Contains(log.String(), "zookeeper.set.acl"); explained != (c.want == jute.NoAuth) {
			t.Errorf("%+v: log: %s", c, log.String())
		}
	}
}

func TestOnlyDigestsAreHiddenInAnACL(t *testing.T) {
	_, addr := serve(t, newBackend(t), nil)
	c := session(t, addr)
	c.must(jute.OpCreate, &jute.CreateRequest{Path: "/n", ACL: []jute.ACL{
		{Perms: 1, Scheme: "world", ID: "anyone"}, {Perms: 1, Scheme: "ip", ID: "::1"}, {Perms: 1, Scheme: "digest", ID: "ann:hash"},
	}})
	d := jute.NewDecoder(c.must(jute.OpGetACL, &jute.Path{Path: "/n"}).body)
	if got := d.ACLs(); len(got) != 3 || got[1].ID != "::1" || got[2].ID != "ann:x" {
		t.Error(got)
	}
}

func TestDigestIdentitiesOfAConnectionAreLimited(t *testing.T) {
	_, addr := serve(t, newBackend(t), nil)
	c := session(t, addr)
	const limit = 100
	for i := 1; i <= limit+1; i++ {
		c.addDigest(fmt.Sprint("u:", i))
		c.addDigest("u:1") // a repetition does not count
	}
	for i, want := range map[int]jute.Code{limit: jute.OK, limit + 1: jute.NoAuth} {
		path := fmt.Sprint("/", i)
		c.must(jute.OpCreate, createFor(path, "digest", digestOf(fmt.Sprint("u:", i))))
		c.want(want, jute.OpGetData, pathWatch(path))
	}
	c.addDigest(strings.Repeat("u", 512) + ":p")
	c.want(jute.AuthFailed, jute.OpAuth, &jute.AuthRequest{Scheme: "digest", Auth: []byte(strings.Repeat("u", 513) + ":p")})
	c.wantClosed()
}

// As with ZooKeeper's sessionRequireClientSASLAuth.
func TestRequireSASLAllowsOnlyAuthenticationAndClosing(t *testing.T) {
	_, addr := serve(t, newBackend(t), func(c *zkcompat.Config) {
		withUsers(c)
		c.RequireSASL = true
	})
	withDigest := session(t, addr)
	withDigest.addDigest("alice:a")
	withDigest.want(jute.SASLRequired, jute.OpExists, pathWatch("/"))
	withDigest.wantClosed()

	session(t, addr).must(jute.OpClose, nil)

	withSASL := session(t, addr)
	withSASL.authenticate("alice", "a")
	withSASL.must(jute.OpExists, pathWatch("/"))
}

func TestKerberosClientIsKnownByItsFullPrincipal(t *testing.T) {
	service := kerberostest.NewService(t)
	_, addr := serve(t, newBackend(t), func(c *zkcompat.Config) {
		withUsers(c)
		c.Kerberos = service.Acceptor
	})
	c := session(t, addr)
	c.must(jute.OpCreate, createFor("/full", "sasl", "alice@"+kerberostest.Realm))
	c.must(jute.OpCreate, createFor("/short", "sasl", "alice"))
	ticket, securityLayer := service.Tokens(t, "alice")
	c.must(jute.OpSASL, &jute.Token{Bytes: ticket})
	c.want(jute.NoAuth, jute.OpGetData, pathWatch("/full"))
	c.must(jute.OpSASL, &jute.Token{Bytes: securityLayer})
	c.want(jute.OK, jute.OpGetData, pathWatch("/full"))
	c.want(jute.NoAuth, jute.OpGetData, pathWatch("/short"))

	withPassword := session(t, addr)
	withPassword.authenticate("alice", "a")
	withPassword.want(jute.OK, jute.OpGetData, pathWatch("/short"))

	replay := session(t, addr)
	replay.want(jute.AuthFailed, jute.OpSASL, &jute.Token{Bytes: ticket})
	replay.wantClosed()

	// An empty token would otherwise begin DIGEST-MD5.
	unfinished := session(t, addr)
	ticket, _ = service.Tokens(t, "alice")
	unfinished.must(jute.OpSASL, &jute.Token{Bytes: ticket})
	unfinished.want(jute.AuthFailed, jute.OpSASL, &jute.Token{Bytes: []byte{}})
}

func TestCertificateThatNoRuleMatchesGetsNoSession(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "ops"}}
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	own := []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
	withTLS := func(l net.Listener) net.Listener {
		return tlsfiles.Either(l, &tls.Config{Certificates: own, ClientAuth: tls.RequestClientCert}, nil)
	}
	for _, matches := range []bool{true, false} {
		rule := func(c *zkcompat.Config) { c.Names = func(string) (string, bool) { return "ops", matches } }
		_, addr := serveThrough(t, newBackend(t), rule, withTLS)
		c := dialRaw(t, addr)
		c.nc = tls.Client(c.nc, &tls.Config{InsecureSkipVerify: true, Certificates: own})
		err := c.handshake(jute.ConnectRequest{TimeoutMs: 10_000, Password: make([]byte, 16)})
		if (err == nil) != matches {
			t.Errorf("a rule matches: %t; handshake: %v", matches, err)
		}
	}
}
