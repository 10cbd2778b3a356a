package admin

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

func TestAnonymousRequestsFromOtherHostsLearnNoHiddenName(t *testing.T) {
	const own, other, admitted, name = "192.0.2.1", "192.0.2.200", "192.0.2.9", "merger-plans"
	reserved := stateWithACLs(t, map[acl.Pattern][]acl.Entry{
		{Type: acl.Topic, Name: name}: {{Principal: "User:ann", Host: "*", Operation: acl.All, Allow: true}},
		{Type: acl.Cluster, Name: acl.ClusterName}: {
			{Principal: "User:*", Host: "*", Operation: acl.Describe, Allow: true},
			{Principal: "User:ANONYMOUS", Host: admitted, Operation: acl.Describe, Allow: true},
		},
	})
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "size", ConstLabels: prometheus.Labels{"topic": name}}))
	node := &fakeNode{unready: []Reason{{Name: "raft", Detail: "no leader"}, {Name: "logs", Detail: name + "-0 has failed"}}}
	secured := Config{Node: node, View: reserved.View, Pages: visitorPages{reserved.View}, Access: accessWith(acl.Policy{Open: true}),
		Metrics: registry, Partitions: prometheus.NewRegistry(), Audience: func() Audience { return LocalPrograms }}
	for _, c := range []struct {
		name         string
		change       func(*Config)
		client, user string
		headers      []string
		hidden       bool
	}{
		{name: "another host", client: other, hidden: true},
		{name: "a proxy on the node's host", client: own, headers: []string{"X-Forwarded-For", other}, hidden: true},
		{name: "the node's host", client: own},
		{name: "a password", client: other, user: "ann"},
		{name: "an ACL for the address", client: admitted},
		{name: "no ACLs", client: other, change: func(c *Config) { c.View = stateWithACLs(t, nil).View }},
		{name: "no access control", client: other, change: func(c *Config) { c.Access = nil }},
		{name: "an open Kafka listener", client: other, change: func(c *Config) { c.Audience = func() Audience { return ThisHost } }},
	} {
		cfg := secured
		if c.change != nil {
			c.change(&cfg)
		}
		port := New(cfg)
		for _, path := range []string{"/metrics", "/v1/status", "/v1/page"} {
			w := getFrom(port, c.client, path, c.user, c.headers...)
			hasRemedy := strings.Contains(w.Body.String(), "barnabas acl allow User:ANONYMOUS describe cluster --host "+c.client)
			if want := map[bool]int{true: 401, false: 200}[c.hidden]; w.Code != want || hasRemedy != c.hidden {
				t.Errorf("%s, %s: %d %s, want %d", c.name, path, w.Code, w.Body, want)
			}
		}
		for _, path := range []string{"/readyz", "/healthz?verbose"} {
			w := getFrom(port, c.client, path, c.user, c.headers...)
			body := w.Body.String()
			if w.Code != 503 || !strings.Contains(body, "no leader") || !strings.Contains(body, `"logs"`) || strings.Contains(body, name) == c.hidden {
				t.Errorf("%s, %s: %d %s", c.name, path, w.Code, body)
			}
		}
	}

	if w := getFrom(New(secured), other, "/readyz", "", "Authorization", "Basic YW5uOndyb25n"); strings.Contains(w.Body.String(), name) {
		t.Errorf("a wrong password reveals the name: %s", w.Body)
	}
	secured.Access = &Access{Password: checkPassword}
	if w := getFrom(New(secured), other, "/readyz", ""); !strings.Contains(w.Body.String(), name) {
		t.Errorf("the name is hidden without an authorizer: %s", w.Body)
	}
}
