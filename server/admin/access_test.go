package admin

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// stateWithACLs returns metadata that contains the given ACLs.
func stateWithACLs(t *testing.T, all map[acl.Pattern][]acl.Entry) *state.State {
	t.Helper()
	entry := &pb.Entry{Commands: []*pb.Command{{Version: 1, Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}}}}
	add := func(path string, data []byte) {
		entry.Commands = append(entry.Commands, &pb.Command{Version: 1, Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Data: data}}})
	}
	for p, entries := range all {
		path := p.Path()
		for i := range path {
			if i > 0 && path[i] == '/' {
				add(path[:i], nil)
			}
		}
		add(path, acl.Encode(entries))
	}
	b, err := proto.Marshal(entry)
	if err != nil {
		t.Fatal(err)
	}
	s := state.New()
	s.Apply(1, 1, b)
	return s
}

// httpDo sends a request and returns the status and body. A user name that starts with "false " gets
// a wrong password.
func httpDo(t *testing.T, client *http.Client, method, url, user string, headers ...string) (int, string) {
	t.Helper()
	req, err := http.NewRequest(method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	if user != "" {
		req.SetBasicAuth(user, "secret of "+strings.TrimPrefix(user, "false "))
	}
	for i := 0; i < len(headers); i += 2 {
		if req.Header.Set(headers[i], headers[i+1]); headers[i] == "Host" {
			req.Host = headers[i+1]
		}
	}
	res, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	if res.StatusCode == http.StatusUnauthorized && res.Header.Get("WWW-Authenticate") == "" {
		t.Error("the 401 response has no WWW-Authenticate header")
	}
	return res.StatusCode, string(b)
}

func checkPassword(user, password string) bool { return password == "secret of "+user }

type zooKeeper struct{}

func (zooKeeper) CommandNames() []string { return nil }
func (zooKeeper) Command(_ context.Context, name string, send func(map[string]any)) {
	send(map[string]any{"command": name})
}

// Each route requires its permission, except health checks. Denials and changes are
// logged with the principal.
func TestRoutePermissions(t *testing.T) {
	s := stateWithACLs(t, map[acl.Pattern][]acl.Entry{
		{Type: acl.Cluster, Name: acl.ClusterName}: {{Principal: "User:viewer", Host: "*", Operation: acl.Describe, Allow: true}},
		{Type: acl.Group, Name: "g"}:               {{Principal: "User:reader", Host: "127.0.0.1", Operation: acl.Read, Allow: true}},
	})
	lines := &testtool.Log{}
	c := New(Config{Listen: "127.0.0.1:0", Node: restoringNode{&fakeNode{}}, Metrics: prometheus.NewRegistry(), View: s.View, Log: slog.New(slog.NewTextHandler(lines, nil)),
		ZooKeeper: zooKeeper{}, Routes: map[string]http.HandlerFunc{"POST /v1/more": func(w http.ResponseWriter, _ *http.Request) { reply(w, http.StatusOK, nil) }},
		Access: &Access{Password: checkPassword, IsUser: func(user string) bool { return user == "false admin" },
			Authorizer: authorizer.New(acl.Policy{SuperUsers: []string{"User:admin"}}, slog.New(slog.DiscardHandler))}})
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer c.Stop(context.Background())
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	httpDo(t, client, "GET", "http://"+c.Addr().String()+"/v1/status", "false secret") // a password typed as the user name must not be logged
	const all = "admin viewer reader "
	for path, allowedUsers := range map[string]string{
		"GET /livez": all + "nobody", "GET /readyz": all + "nobody", "GET /healthz": all + "nobody", "GET /metrics": "admin viewer", "POST /v1/cluster/init": all + "nobody",
		"GET /v1/status": "admin viewer", "GET /v1/groups/g/rebalances": "admin reader",
		"POST /v1/cluster/token": "admin", "POST /v1/cluster/level": "admin", "GET /v1/cluster/backup": "admin", "POST /v1/cluster/certify": "admin", "POST /v1/more": "admin",
		"GET /v1/backups": "admin viewer", "GET /v1/backups/status": "admin viewer", "GET /v1/backups/progress": "admin viewer", "POST /v1/backups/restore-topic": "admin",
		"GET /commands/monitor": all + "nobody", "GET /commands/ruok": all + "nobody", "GET /commands/connections": "admin viewer", "GET /commands/stat_reset": "admin",
		"GET /commands/crst": "admin", "GET /debug/pprof/": "admin", "GET /debug/pprof/heap": "admin",
	} {
		method, path, _ := strings.Cut(path, " ")
		for _, user := range []string{"nobody", "admin", "viewer", "reader", "false admin"} {
			as, refused := user, http.StatusForbidden
			if user == "nobody" {
				as, refused = "", http.StatusUnauthorized
			}
			if user == "false admin" {
				if allowedUsers == all+"nobody" {
					continue
				}
				refused = http.StatusUnauthorized
			}
			code, text := httpDo(t, client, method, "http://"+c.Addr().String()+path, as)
			allowed := strings.Contains(" "+allowedUsers+" ", " "+user+" ")
			lacksBody := path == "/v1/backups/restore-topic" && code == http.StatusBadRequest
			if allowed && code != http.StatusOK && code != http.StatusNotFound && !lacksBody || !allowed && code != refused {
				t.Errorf("%s %s as %s: %d %s", method, path, user, code, text)
			}
		}
	}
	for _, want := range []string{`a client changed the cluster" principal=User:admin address=127.0.0.1:`, "path=/v1/cluster/token", `principal=User:viewer`,
		`reason="User:viewer lacks the permission Alter on Cluster kafka-cluster"`, `user="false admin"`, `reason="invalid user name or password"`} {
		if !strings.Contains(lines.String(), want) {
			t.Errorf("the log does not say %s", want)
		}
	}
	if strings.Contains(lines.String(), "secret") {
		t.Errorf("the log has a password: %s", lines.String())
	}
}

// Without an authorizer, every authenticated user has access, as on the Kafka port.
func TestAuthenticationWithoutAuthorizer(t *testing.T) {
	c := New(Config{Listen: "127.0.0.1:0", Node: &fakeNode{}, Metrics: prometheus.NewRegistry(), Access: &Access{Password: checkPassword}})
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer c.Stop(context.Background())
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for _, path := range []string{"GET /v1/status", "POST /v1/cluster/token"} {
		method, path, _ := strings.Cut(path, " ")
		url := "http://" + c.Addr().String() + path
		for user, want := range map[string]int{"": http.StatusUnauthorized, "false alice": http.StatusUnauthorized, "alice": http.StatusOK} {
			if code, text := httpDo(t, client, method, url, user); code != want {
				t.Errorf("%s as %q: %d %s", path, user, code, text)
			}
		}
	}
	// No ACL grants Alter on the cluster, so changes must come from the node's own host.
	for _, header := range []string{"Forwarded", "X-Forwarded-For", "X-Real-IP"} {
		if code, text := httpDo(t, client, "POST", "http://"+c.Addr().String()+"/v1/cluster/token", "alice", header, "10.1.2.3"); code != http.StatusForbidden || strings.Contains(text, "ticket") {
			t.Errorf("proxied request with %s: %d %s", header, code, text)
		}
	}
	// Browsers attach credentials to cross-site requests, so these must be rejected.
	for _, h := range [][]string{{"Sec-Fetch-Site", "cross-site"}, {"Origin", "https://elsewhere.example"}} {
		if code, text := httpDo(t, client, "POST", "http://"+c.Addr().String()+"/v1/cluster/token", "alice", h...); code != http.StatusForbidden || strings.Contains(text, "ticket") {
			t.Errorf("%s: %d %s", h, code, text)
		}
	}
}

// Mutating and expensive routes reject cross-site requests for any method, with or without
// authentication. Same-origin requests and direct navigation are allowed.
func TestCrossSiteRequestsAreRejected(t *testing.T) {
	for _, access := range []*Access{nil, {Password: checkPassword}} {
		c := New(Config{Listen: "127.0.0.1:0", Node: &fakeNode{}, Metrics: prometheus.NewRegistry(), Access: access,
			Routes: map[string]http.HandlerFunc{"GET /v1/more": func(w http.ResponseWriter, _ *http.Request) { reply(w, http.StatusOK, nil) }}})
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		defer c.Stop(context.Background())
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		for _, path := range []string{"POST /v1/cluster/token", "GET /v1/more", "GET /debug/pprof/", "GET /debug/pprof/heap", "GET /debug/pprof/profile?seconds=1"} {
			for site, want := range map[string]int{"cross-site": http.StatusForbidden, "same-site": http.StatusForbidden, "same-origin": http.StatusOK, "none": http.StatusOK} {
				method, path, _ := strings.Cut(path, " ")
				if code, text := httpDo(t, client, method, "http://"+c.Addr().String()+path, "alice", "Sec-Fetch-Site", site); code != want {
					t.Errorf("%s %s, %s, authentication %v: %d %s", method, path, site, access != nil, code, clip(text))
				}
			}
		}
	}
}

// With DNS rebinding, a foreign site reaches this port from a local browser, without Origin or
// Sec-Fetch-Site. Local-only routes must therefore check the Host header.
func TestLocalRoutesRejectDNSRebinding(t *testing.T) {
	c := New(Config{Listen: "127.0.0.1:0", Node: &fakeNode{}, Metrics: prometheus.NewRegistry(),
		Routes: map[string]http.HandlerFunc{"GET /v1/more": func(w http.ResponseWriter, _ *http.Request) { reply(w, http.StatusOK, nil) }}})
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer c.Stop(context.Background())
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	own, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"POST /v1/cluster/init", "POST /v1/cluster/token", "GET /v1/cluster/backup", "GET /v1/more", "GET /debug/pprof/heap"} {
		for host, want := range map[string]int{"site.example": http.StatusForbidden, "site.example:8080": http.StatusForbidden, "127.0.0.1.site.example": http.StatusForbidden,
			"localhost:8080": http.StatusOK, "127.0.0.1": http.StatusOK, "[::1]:8080": http.StatusOK, "[::1]": http.StatusOK, own + ":8080": http.StatusOK} {
			method, path, _ := strings.Cut(path, " ")
			req, err := http.NewRequest(method, "http://"+c.Addr().String()+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Host = host
			res, err := client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
			if res.StatusCode != want {
				t.Errorf("%s %s, as %s: %d, want %d", method, path, host, res.StatusCode, want)
			}
		}
	}
}

// An attacker on the local network can claim a host name without a dot, so browsers cannot use such
// a name for local-only routes.
func TestLocalRoutesRejectDotlessHosts(t *testing.T) {
	c := New(Config{Listen: "127.0.0.1:0", Node: &fakeNode{}, Metrics: prometheus.NewRegistry()})
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer c.Stop(context.Background())
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for _, path := range []string{"/v1/cluster/backup", "/debug/pprof/heap"} {
		for caller, want := range map[[2]string]int{{"attacker:8080", "Mozilla/5.0"}: http.StatusForbidden, {"localhost:8080", "Mozilla/5.0"}: http.StatusOK, {"kafka1:8080", "curl/8"}: http.StatusOK} {
			if code, _ := httpDo(t, client, "GET", "http://"+c.Addr().String()+path, "", "Host", caller[0], "User-Agent", caller[1]); code != want {
				t.Errorf("%s, %q: %d, want %d", path, caller, code, want)
			}
		}
	}
}

// Under an unknown host name, a browser can read only what is public. Monitoring tools
// and the CLI may use any name.
func TestReadRoutesRejectDNSRebinding(t *testing.T) {
	for _, access := range []*Access{nil, {Authorizer: authorizer.New(acl.Policy{SuperUsers: []string{authorizer.Anonymous}}, slog.New(slog.DiscardHandler))}} {
		c := New(Config{Listen: "127.0.0.1:0", Node: &fakeNode{}, Metrics: prometheus.NewRegistry(), View: stateWithACLs(t, nil).View, ZooKeeper: zooKeeper{}, Access: access})
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		defer c.Stop(context.Background())
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		for path, open := range map[string]bool{"/v1/status": false, "/commands/dump": false, "/v1/groups/g/rebalances": false, "/healthz": true, "/metrics": access == nil, "/commands/ruok": true} {
			for _, caller := range []struct {
				headers   []string
				untrusted bool
			}{
				{[]string{"Host", "site.example:8080", "User-Agent", "Mozilla/5.0"}, true},
				{[]string{"Host", "site.example:8080", "User-Agent", "curl/8", "Accept-Language", ""}, true}, // a script can blank this header but not remove it
				{[]string{"Host", "localhost:8080", "User-Agent", "Mozilla/5.0", "Accept-Language", "en"}, false},
				{[]string{"Host", "kafka1.example:8080", "User-Agent", "curl/8"}, false},
			} {
				code, text := httpDo(t, client, "GET", "http://"+c.Addr().String()+path, "", caller.headers...)
				if refused := caller.untrusted && !open; refused && code != http.StatusForbidden || !refused && code != http.StatusOK && code != http.StatusNotFound {
					t.Errorf("%s, %q, with an authorizer %v: %d %s", path, caller.headers, access != nil, code, clip(text))
				}
			}
		}
	}
}

// Password checks are serialized and failures are delayed, which limits guessing and CPU use.
func TestPasswordChecksAreRateLimited(t *testing.T) {
	var at, most atomic.Int32
	var mu sync.Mutex
	var begun []time.Time
	c := New(Config{Listen: "127.0.0.1:0", Node: &fakeNode{}, Metrics: prometheus.NewRegistry(), Access: &Access{Password: func(string, string) bool {
		mu.Lock()
		begun = append(begun, time.Now())
		mu.Unlock()
		if n := at.Add(1); n > 1 {
			most.Store(n)
		}
		defer at.Add(-1)
		return false
	}}})
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer c.Stop(context.Background())
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	var wg sync.WaitGroup
	asked := time.Now()
	for range 4 {
		wg.Go(func() {
			if code, _ := httpDo(t, client, "GET", "http://"+c.Addr().String()+"/v1/status", "alice"); code != http.StatusUnauthorized {
				t.Errorf("%d", code)
			}
		})
	}
	wg.Wait()
	if most.Load() > 0 {
		t.Errorf("%d passwords were checked at once", most.Load())
	}
	if took := begun[len(begun)-1].Sub(asked); took < 3*failedAuthDelay {
		t.Errorf("four wrong passwords were checked within %s", took)
	}
}

// A TLS client certificate authenticates its subject.
func TestCertificates(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "ops"}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool, own := x509.NewCertPool(), []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
	pool.AddCert(cert)
	lines := &testtool.Log{}
	c := New(Config{Listen: "127.0.0.1:0", Node: &fakeNode{}, Metrics: prometheus.NewRegistry(), View: stateWithACLs(t, nil).View, Log: slog.New(slog.NewTextHandler(lines, nil)),
		Secure: &tls.Config{Certificates: own, ClientAuth: tls.VerifyClientCertIfGiven, ClientCAs: pool},
		Access: &Access{Password: checkPassword, Authorizer: authorizer.New(acl.Policy{SuperUsers: []string{"User:CN=ops"}}, slog.New(slog.DiscardHandler))}})
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer c.Stop(context.Background())
	for want, shown := range map[int][]tls.Certificate{http.StatusOK: own, http.StatusUnauthorized: nil} {
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: shown}}}
		if code, text := httpDo(t, client, "POST", "https://"+c.Addr().String()+"/v1/cluster/token", ""); code != want {
			t.Errorf("%d %s, want %d", code, text, want)
		}
	}
	// A certificate from an unknown CA is rejected, and the reason is logged.
	template.Subject.CommonName = "untrusted"
	_, other, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	if der, err = x509.CreateCertificate(rand.Reader, template, template, other.Public(), other); err != nil {
		t.Fatal(err)
	}
	untrusted := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: other}, nil
		}}}}
	if res, err := untrusted.Get("https://" + c.Addr().String() + "/livez"); err == nil {
		_ = res.Body.Close()
		t.Error("an untrusted certificate was accepted")
	}
	testtool.Eventually(t, time.Minute, func() error { // the client may fail before the server logs
		if logged := lines.String(); !strings.Contains(logged, "TLS handshake failed") || !strings.Contains(logged, "certificate signed by unknown authority") {
			return fmt.Errorf("the log does not say why: %s", logged)
		}
		return nil
	})
}

// Checking a password takes longer if the user exists. The response time must not reveal that.
func TestWrongPasswordsTakeTheSameTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, check := range []time.Duration{0, failedAuthDelay / 5} {
			c := New(Config{Node: &fakeNode{}, Metrics: prometheus.NewRegistry(), Access: &Access{Password: func(string, string) bool {
				time.Sleep(check)
				return false
			}}})
			r, begun := httptest.NewRequest("GET", "/v1/status", nil), time.Now()
			r.SetBasicAuth("ann", "wrong")
			if _, err := c.client(r); err == nil || time.Since(begun) != failedAuthDelay {
				t.Errorf("a check of %s is answered after %s: %v", check, time.Since(begun), err)
			}
		}
	})
}
