package cli

import (
	"crypto/tls"
	"testing"
)

func TestZooKeeperOverTLSDialsNames(t *testing.T) {
	servers, hosts := []string{"localhost:1", "localhost:2"}, account{tls: &tls.Config{}}.zooKeeperHosts()
	if err := hosts.Init(servers); err != nil {
		t.Fatal(err)
	}
	for i := range 4 {
		if server, allFailed := hosts.Next(); server != servers[i%2] || allFailed != (i == 2) {
			t.Errorf("attempt %d: %s, %v", i, server, allFailed)
		}
	}
}
