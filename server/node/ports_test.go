package node

import (
	"net"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

// The error names the port and the key to correct. A wrong host is attributed to listeners, from
// which the other ports inherit it.
func TestPortsThatCannotBeOpened(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	taken := ln.Addr().String()
	for name, c := range map[string]struct {
		lines []string
		want  []string
	}{
		"free":                   {nil, nil},
		"a taken listener":       {[]string{"listeners=PLAINTEXT://" + taken}, []string{"listener PLAINTEXT: ", taken, "stop the process that has this port, or correct listeners"}},
		"another host's address": {[]string{"listeners=PLAINTEXT://192.0.2.1:9092"}, []string{"listener PLAINTEXT: ", "192.0.2.1:9092", "not an address of this machine: correct listeners"}},
		"a taken ZooKeeper port": {[]string{"zookeeper.listener=" + taken}, []string{"ZooKeeper port: ", "or correct zookeeper.listener"}},
		"a taken admin port":     {[]string{"admin.listener=" + taken}, []string{"admin port: ", "or correct admin.listener"}},
		"a taken cluster port":   {[]string{"cluster.listener=" + taken}, []string{"cluster port: ", "or correct cluster.listener"}},
	} {
		t.Run(name, func(t *testing.T) {
			values := map[string]string{"listeners": "PLAINTEXT://127.0.0.1:0", "zookeeper.port": "0", "admin.port": "0", "cluster.port": "0"}
			for _, l := range c.lines {
				k, v, _ := strings.Cut(l, "=")
				values[k] = v
				delete(values, strings.TrimSuffix(k, "listener")+"port")
			}
			cfg, err := config.Parse(values, "localhost")
			if err != nil {
				t.Fatal(err)
			}
			err = portsFree(machine.TCP(), cfg)
			if c.want == nil && err != nil {
				t.Error(err)
			}
			for _, w := range c.want {
				if err == nil || !strings.Contains(err.Error(), w) {
					t.Errorf("%v does not say %q", err, w)
				}
			}
		})
	}
}
