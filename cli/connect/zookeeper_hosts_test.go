package connect

import (
	"crypto/tls"
	"testing"
)

func TestZooKeeperOverTLSDialsNames(t *testing.T) {
	servers, hosts := []string{"localhost:1", "localhost:2"}, Account{TLS: &tls.Config{}}.ZooKeeperHosts()
	if err := hosts.Init(servers); err != nil {
		t.Fatal(err)
	}
	for i := range 4 {
		if server, allFailed := hosts.Next(); server != servers[i%2] || allFailed != (i == 2) {
			t.Errorf("attempt %d: %s, %v", i, server, allFailed)
		}
	}
}
