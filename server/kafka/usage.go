package kafka

import (
	"fmt"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/netconn"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
)

// This file attributes connections and producer IDs to applications, for the reports on shared limits. An
// application is named by its client ID without the generated parts, such as counters and UUIDs.

// identify passes the name of this connection's application to the connection limit.
func (c *conn) identify(clientID string) {
	if slot, ok := c.sock.Wire.(netconn.IdentifiedConn); ok {
		slot.Identify(applicationName(clientID))
	}
}

func applicationName(clientID string) string {
	return fmt.Sprintf("client %q", usage.PathPattern(clientID))
}

// producerCreators counts new idempotent producers by application.
type producerCreators struct {
	mu    sync.Mutex
	tally usage.Tally
}

func (p *producerCreators) add(c *call) {
	name := applicationName(c.clientID) + " at " + c.host
	if c.principal != "" {
		name += " as " + clip(c.principal)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.tally == nil {
		p.tally = usage.Tally{}
	}
	p.tally.Add(name)
}

// ProducerCreators returns the clients that have obtained the most producer IDs from this server.
func (s *Server) ProducerCreators() []usage.User {
	p := &s.handlers.pids.creators
	p.mu.Lock()
	defer p.mu.Unlock()
	return usage.Largest(p.tally)
}
