package migrate

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

func TestMigrationKeepsZooKeepersRuleForExists(t *testing.T) {
	const refusal = "srvr is not executed because it is not in the whitelist.\n"
	version := func(v string) string { return "Zookeeper version: " + v + "-9316c2a7, built on 2024-02-12 22:16 UTC\n" }
	protected := []jute.ACL{{Perms: jute.PermAll, Scheme: "sasl", ID: "ann"}, {Perms: 4, Scheme: "world", ID: "anyone"}}
	for name, c := range map[string]struct {
		srvr       string // "": only its files are read
		is34       bool
		remembered *bool
		acl        []jute.ACL
		configured string
		want       string
		warns      bool
	}{
		"3.4, by its files":        {is34: true, want: "false"},
		"3.5.9":                    {srvr: version("3.5.9"), want: "false"},
		"3.8.3":                    {srvr: version("3.8.3"), want: "false"},
		"3.8.4":                    {srvr: version("3.8.4"), acl: protected},
		"3.9.0":                    {srvr: version("3.9.0"), want: "false"},
		"3.9.1":                    {srvr: version("3.9.1"), want: "false"},
		"3.9.2":                    {srvr: version("3.9.2")},
		"3.10.0":                   {srvr: version("3.10.0")},
		"upgraded since prepare":   {srvr: version("3.9.5"), remembered: new(true)},
		"old, and stopped since":   {remembered: new(true), want: "false"},
		"new, and stopped since":   {remembered: new(false), acl: protected},
		"unknown, nothing to lose": {srvr: refusal, acl: []jute.ACL{{Perms: 1, Scheme: "world", ID: "anyone"}}},
		"unknown":                  {srvr: refusal, acl: protected, warns: true},
		"unknown, but configured":  {acl: protected, configured: "true"},
	} {
		h := &Host{Site: &Site{}, Properties: map[string]string{}}
		if c.configured != "" {
			h.Properties[existsACLKey] = c.configured
		}
		h.record.ExistsSkipsACL = c.remembered
		// The address is invalid, so only this dialer reaches a server.
		h.ZooKeeper = zkclient.Servers{Addrs: []string{"zk"}, Dial: func(context.Context, string) (net.Conn, error) {
			client, server := net.Pipe()
			go func() {
				defer server.Close()
				_, _ = io.ReadFull(server, make([]byte, 4))
				_, _ = io.WriteString(server, c.srvr)
			}()
			return client, nil
		}}
		tree := &zkclient.Tree{Live: c.srvr != "", Nodes: map[string]zkclient.Node{"/zookeeper/quota": {}, "/teams": {ACL: c.acl}}}
		if !c.is34 {
			tree.Nodes["/zookeeper/config"] = zkclient.Node{}
		}
		in := &inspection{plan: plan{Derived: map[string]string{}}, tree: tree}
		h.newPlanner().planExistsACL(t.Context(), in)
		var report CheckReport
		report.keepExistsACL(h.Properties, in.plan)
		got, warned := in.plan.Derived[existsACLKey], strings.Contains(in.findings.String(), "/teams")
		if got != c.want || warned != c.warns || (len(report.KeptDefaults) == 1) != (c.want != "") {
			t.Errorf("%s: %q, findings %v, kept %v", name, got, in.findings, report.KeptDefaults)
		}
	}
}
