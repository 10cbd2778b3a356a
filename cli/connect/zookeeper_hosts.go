package connect

import (
	"strings"

	"github.com/go-zookeeper/zk"
)

// ZooKeeperHosts leaves host names unresolved for TLS, which verifies the certificate against the
// dialled name.
func (who Account) ZooKeeperHosts() zk.HostProvider {
	if who.TLS == nil {
		return &resolvedHosts{zk.NewDNSHostProvider()}
	}
	return &namedHosts{}
}

// resolvedHosts resolves the servers' names, but leaves a sole localhost to localNetwork.
type resolvedHosts struct{ zk.HostProvider }

func (h *resolvedHosts) Init(servers []string) error {
	if len(servers) == 1 && strings.HasPrefix(servers[0], localhost+":") {
		h.HostProvider = &namedHosts{}
	}
	return h.HostProvider.Init(servers)
}

// namedHosts tries the servers in turn. Only the connection's own goroutine advances it.
type namedHosts struct {
	servers        []string
	next, attempts int
}

func (h *namedHosts) Init(servers []string) error { h.servers = servers; return nil }
func (h *namedHosts) Len() int                    { return len(h.servers) }
func (h *namedHosts) Connected()                  { h.attempts = 0 }

func (h *namedHosts) Next() (server string, allFailed bool) {
	server, allFailed = h.servers[h.next], h.attempts > 0 && h.attempts%len(h.servers) == 0
	h.next, h.attempts = (h.next+1)%len(h.servers), h.attempts+1
	return server, allFailed
}
