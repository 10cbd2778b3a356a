package connect

import "github.com/go-zookeeper/zk"

// ZooKeeperHosts leaves host names unresolved for TLS, which verifies the certificate against the
// dialled name.
func (who Account) ZooKeeperHosts() zk.HostProvider {
	if who.TLS == nil {
		return zk.NewDNSHostProvider()
	}
	return &namedHosts{}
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
