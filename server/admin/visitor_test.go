package admin

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// visitorPages responds to every request with the visitor, and whether it may alter the cluster.
type visitorPages struct{ view func() *state.View }

func (p visitorPages) show(w http.ResponseWriter, r *http.Request) {
	v := VisitorOf(r)
	fmt.Fprint(w, v.Principal, " ", v.May(p.view(), acl.OnCluster(acl.Alter)))
}

func (p visitorPages) Pages() map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{"GET /page": p.show, "GET /v1/page": p.show, "GET " + adminapi.ChangesPath: p.show}
}

func (p visitorPages) Changes() map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{"GET /change/form": p.show, "POST /change/write-record": p.show}
}

func (visitorPages) Files() http.Handler { return http.NotFoundHandler() }

func (visitorPages) Refuse(w http.ResponseWriter, _ *http.Request, code int, _ string) {
	http.Error(w, "error page", code)
}

// startWithPages returns the address of a console whose cluster has the broker kafka.example.
func startWithPages(t *testing.T, access *Access, secure *tls.Config) string {
	s := stateWithACLs(t, nil)
	entry, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{{Version: 1, Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel,
		Endpoints: []*pb.Endpoint{{Listener: "A", Host: "kafka.example", Port: 9092}, {Listener: "B", Host: "inside.example", Port: 9093}},
	}}}}})
	if err != nil {
		t.Fatal(err)
	}
	s.Apply(2, 1, entry)
	c := New(Config{
		Listen: "127.0.0.1:0", Node: &fakeNode{}, Metrics: prometheus.NewRegistry(), View: s.View,
		Hosts: []string{"console.example"}, Access: access, Secure: secure, Pages: visitorPages{s.View},
	})
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Stop(context.Background()) })
	return c.Addr().String()
}

func accessWith(policy acl.Policy) *Access {
	return &Access{Password: checkPassword, Authorizer: authorizer.New(policy, slog.New(slog.DiscardHandler))}
}

func TestAccessToPages(t *testing.T) {
	var (
		open      = startWithPages(t, nil, nil)
		passwords = startWithPages(t, &Access{Password: checkPassword}, nil)
		closed    = startWithPages(t, accessWith(acl.Policy{SuperUsers: []string{"User:admin"}}), nil)
		public    = startWithPages(t, accessWith(acl.Policy{Open: true}), nil)
		client    = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		proxy     = []string{"X-Forwarded-For", "192.0.2.1"}
	)
	host := func(name string) []string { return []string{"Host", name} }
	for _, c := range []struct {
		what, addr, path, user string
		headers                []string
		want                   string
	}{
		{"no access control", open, "/page", "", nil, "200 User:ANONYMOUS true"},
		{"no authorizer", passwords, "/page", "ann", nil, "200 User:ann true"},
		{"no authorizer and no password", passwords, "/page", "", nil, "401"},
		{"a super user", closed, "/page", "admin", nil, "200 User:admin true"},
		{"a user without ACLs", closed, "/page", "ann", nil, "200 User:ann false"},
		{"no password", closed, "/page", "", nil, `401 {`},
		{"no password in a browser", closed, "/page", "", []string{"Accept", "text/html"}, "401 error page"},
		{"anybody may describe the cluster", public, "/page", "", nil, "200 User:ANONYMOUS true"},
		{"a wrong password where none is needed", public, "/page", "false ann", nil, "401"},

		{"an unknown host", open, "/page", "", host("other.example"), "403"},
		{"a broker's host", open, "/page", "", host("KAFKA.example:8080"), "200"},
		{"a configured host", open, "/page", "", host("console.example"), "200"},
		{"the CLI at an unknown host", open, "/v1/page", "", host("other.example"), "200"},
		{"a browser at an unknown host", open, "/v1/page", "", append(host("other.example"), "Accept-Language", "en"), "403"},

		{"a change without access control", open, "/change/form", "", nil, "200"},
		{"a change by a user", closed, "/change/form", "ann", nil, "200 User:ann"},
		{"an anonymous change that ACLs allow", public, "/change/form", "", nil, "401"},
		{"a link from another site", open, "/change/form", "", []string{"Sec-Fetch-Site", "cross-site"}, "403"},
		{"an anonymous change through a proxy", open, "/change/form", "", proxy, "403"},
		{"a user's change through a proxy", closed, "/change/form", "ann", proxy, "200"},
		{"a change at a host without a dot", open, "/change/form", "", host("anybody"), "403"},
		{"a change at a broker's host", open, "/change/form", "", host("inside.example"), "200"},

		{"a local program", open, "/debug/pprof/", "", nil, "200"},
		{"a local script of some page", open, "/debug/pprof/", "", []string{"Origin", "http://localhost"}, "403"},
	} {
		code, body := httpDo(t, client, "GET", "http://"+c.addr+c.path, c.user, c.headers...)
		got := fmt.Sprint(code, " ", body)
		isServedAnyway := code != http.StatusOK && strings.Contains(body, "User:ANONYMOUS")
		if !strings.HasPrefix(got, c.want) || isServedAnyway {
			t.Errorf("%s: %.200s, want %s", c.what, got, c.want)
		}
	}
}

func TestProduceFormIsLimitedToOneMiB(t *testing.T) {
	addr := startWithPages(t, nil, nil)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, ExpectContinueTimeout: 1 << 40}}
	for size, want := range map[int]int{1 << 20: http.StatusOK, 1<<20 + 1: http.StatusRequestEntityTooLarge} {
		req, err := http.NewRequest("POST", "http://"+addr+"/change/write-record", strings.NewReader(strings.Repeat("x", size)))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Expect", "100-continue") // so that the refusal does not race with the upload
		res, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.Copy(io.Discard, res.Body)
		res.Body.Close()
		if res.StatusCode != want || err != nil {
			t.Errorf("%d bytes: %d, %v", size, res.StatusCode, err)
		}
	}
}

func TestCertificateThatNoRuleMatchesIsNotAnonymous(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "ops"}}
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	own := []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
	access := accessWith(acl.Policy{Open: true})
	access.Names = func(string) (string, bool) { return "", false }
	addr := startWithPages(t, access, &tls.Config{Certificates: own, ClientAuth: tls.RequestClientCert})
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: own}}}
	if code, body := httpDo(t, client, "GET", "https://"+addr+"/page", ""); code != http.StatusUnauthorized || !strings.Contains(body, "no rule") {
		t.Errorf("%d %s", code, body)
	}
}
