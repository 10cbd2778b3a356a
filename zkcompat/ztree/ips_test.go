package ztree_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

const connectionQuota = `{"version":1,"config":{"connection_creation_rate":"5"}}`

// The Kafka API and the znode address the same configuration, also for IPv6.
func TestIPQuotaNames(t *testing.T) {
	m := newMachine(t)
	for name, config := range map[string]string{"::1": "%3A%3A1", "192.0.2.1": "192.0.2.1", "<default>": "<default>"} {
		m.create("/config/ips/"+name, connectionQuota)
		if _, ok := m.s.View().Config(state.IPConfigs, config); !ok {
			t.Errorf("%s is not stored as %s", name, config)
		}
	}
	for _, name := range []string{"0:0:0:0:0:0:0:1", "%3A%3A1", "::ffff:192.0.2.1", "::1/child"} {
		if code, _ := m.write(ztree.Write{Op: jute.OpCreate, Path: "/config/ips/" + name, Data: []byte(connectionQuota)}); code != statepb.Code_INVALID {
			t.Errorf("%s: %v", name, code)
		}
	}
	if names, _, _ := m.tree().Children("/config/ips", ztree.Observer{}, nil); !slices.Equal(names, []string{"192.0.2.1", "::1", "<default>"}) {
		t.Errorf("children: %v", names)
	}
}

// Version 0.4.0 stored such quotas as ordinary znodes, without effect.
func TestStoredIPQuotaCanBeSetAgain(t *testing.T) {
	m := newMachine(t)
	const path = "/config/ips/192.0.2.1"
	for _, stored := range []string{"/config/ips", path} {
		m.must(&statepb.Command{Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: stored, Data: []byte("{}")}}})
	}
	if _, ok := m.tree().Node(path, ztree.Observer{}); ok {
		t.Error("a quota that has no effect is shown")
	}
	m.create(path, connectionQuota)
	var seen []string
	walk(m.tree(), "/config", func(at string, n ztree.Node) {
		if names, _, _ := m.tree().Children(at, ztree.Observer{}, nil); len(names) != int(n.Stat.NumChildren) {
			t.Errorf("%s counts %d children, and lists %v", at, n.Stat.NumChildren, names)
		}
		if strings.HasPrefix(at, "/config/ips") {
			seen = append(seen, at+string(n.Data))
		}
	})
	if !slices.Equal(seen, []string{"/config/ips", path + connectionQuota}) {
		t.Errorf("znodes: %v", seen)
	}
}
