package admin

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// getFrom sends a GET request from a client's IP address to a console at 192.0.2.1.
func getFrom(c *Server, client, path, user string, headers ...string) *httptest.ResponseRecorder {
	ctx := context.WithValue(context.Background(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP("192.0.2.1"), Port: 8080})
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://192.0.2.1:8080"+path, nil)
	r.RemoteAddr = net.JoinHostPort(client, "50000")
	if user != "" {
		r.SetBasicAuth(user, "secret of "+user)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	mux, w := http.NewServeMux(), httptest.NewRecorder()
	c.register(mux)
	mux.ServeHTTP(w, r)
	return w
}

func TestAnonymousVisitorsMustBeInTheAudience(t *testing.T) {
	const own, other = "192.0.2.1", "192.0.2.200"
	everyone := accessWith(acl.Policy{Open: true})
	relayed := []string{"X-Forwarded-For", other}
	for _, c := range []struct {
		name               string
		audience           Audience
		access             *Access
		client, path, user string
		headers            []string
		want               int
	}{
		{"an open console", AnyHost, nil, other, "/page", "", nil, 200},
		{"another host", ThisHost, nil, other, "/page", "", nil, 403},
		{"a form on another host", ThisHost, nil, other, "/change/form", "", nil, 403},
		{"another host that claims to be local", ThisHost, nil, other, "/page", "", []string{"X-Forwarded-For", "127.0.0.1"}, 403},
		{"the CLI on another host", ThisHost, nil, other, "/v1/page", "", nil, 200},
		{"the history on another host", ThisHost, nil, other, adminapi.ChangesPath, "", nil, 403},
		{"the history on this host", ThisHost, nil, own, adminapi.ChangesPath, "", nil, 200},
		{"the status on another host", ThisHost, nil, other, "/v1/status", "", nil, 200},
		{"loopback", ThisHost, nil, "127.0.0.1", "/page", "", nil, 200},
		{"the node's own address", ThisHost, nil, own, "/page", "", nil, 200},
		{"a proxy on the node's host", ThisHost, nil, own, "/page", "", relayed, 200},

		{"no password", LocalPrograms, everyone, other, "/page", "", nil, 401},
		{"a password", LocalPrograms, everyone, other, "/page", "ann", nil, 200},
		{"the CLI without a password", LocalPrograms, everyone, other, "/v1/page", "", nil, 200},
		{"a local program", LocalPrograms, everyone, own, "/page", "", nil, 200},
		{"a proxy without a password", LocalPrograms, everyone, own, "/page", "", relayed, 401},
		{"a local program that ACLs deny", LocalPrograms, accessWith(acl.Policy{}), own, "/page", "", nil, 401},
	} {
		view := stateWithACLs(t, nil).View
		port := New(Config{Node: &fakeNode{}, View: view, Pages: visitorPages{view}, Access: c.access,
			Audience: func() Audience { return c.audience }})
		w := getFrom(port, c.client, c.path, c.user, c.headers...)
		if w.Code != c.want {
			t.Errorf("%s: %d %s, want %d", c.name, w.Code, w.Body, c.want)
		}
		if c.client == other && c.want != 200 && !strings.Contains(w.Body.String(), "barnabas.console.anonymous=true") {
			t.Errorf("%s: the refusal has no remedy: %s", c.name, w.Body)
		}
	}
}

func TestVisitorIsOnHostOnlyFromThisMachine(t *testing.T) {
	c := New(Config{})
	for client, want := range map[string]bool{"127.0.0.1:1": true, "192.0.2.200:1": false} {
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP("192.0.2.1")})
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://192.0.2.1/page", nil)
		r.RemoteAddr = client
		got := !want
		c.readPage(func(_ http.ResponseWriter, r *http.Request) { got = VisitorOf(r).OnHost })(httptest.NewRecorder(), r)
		if got != want {
			t.Errorf("%s: OnHost is %t", client, got)
		}
	}
}

func TestMetricsNeedDescribeOnlyWithAnAuthorizer(t *testing.T) {
	const prometheusHost, other = "192.0.2.9", "192.0.2.200"
	s := stateWithACLs(t, map[acl.Pattern][]acl.Entry{{Type: acl.Cluster, Name: acl.ClusterName}: {
		{Principal: "User:prometheus", Host: "*", Operation: acl.Describe, Allow: true},
		{Principal: "User:ANONYMOUS", Host: prometheusHost, Operation: acl.Describe, Allow: true},
	}})
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "size", ConstLabels: prometheus.Labels{"topic": "hidden"}}))
	denying := accessWith(acl.Policy{})
	for _, c := range []struct {
		name         string
		access       *Access
		client, user string
		want         int
	}{
		{"no access control", nil, other, "", 200},
		{"no authorizer", &Access{Password: checkPassword}, other, "", 200},
		{"no credentials", denying, other, "", 401},
		{"no credentials on the node's host", denying, "127.0.0.1", "", 401},
		{"no permission", denying, other, "ann", 403},
		{"an ACL for the user", denying, other, "prometheus", 200},
		{"an ACL for the address", denying, prometheusHost, "", 200},
	} {
		port := New(Config{View: s.View, Access: c.access, Metrics: registry, Partitions: prometheus.NewRegistry()})
		for _, path := range []string{"/metrics", "/metrics?partitions=true"} {
			w := getFrom(port, c.client, path, c.user)
			if named := strings.Contains(w.Body.String(), "hidden"); w.Code != c.want || named != (c.want == 200) {
				t.Errorf("%s, %s: %d %s", c.name, path, w.Code, w.Body)
			}
		}
	}
}
