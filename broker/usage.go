package broker

import (
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/usage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// identify tells the connection limit which application holds this connection.
func (c *conn) identify(clientID string) {
	if slot, ok := c.sock.Wire.(interface{ Identify(string) }); ok {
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

// checkLimitKeys rejects a dynamic limit that some broker would ignore.
func checkLimitKeys(v *state.View, entity string, entries []*statepb.ConfigEntry) *fault {
	for _, e := range entries {
		clusterWide := slices.Contains([]string{usage.MetadataKey, usage.ZnodesKey, usage.TransactionExpiryKey}, e.Name)
		switch {
		case !clusterWide && e.Name != usage.ProducerStateKey && e.Name != usage.ZooKeeperConnectionsKey:
		case v.Level() < state.Release04Level:
			return faultOf(kerr.InvalidRequest, fmt.Sprintf(
				"%s is dynamic from feature level %d; upgrade all nodes, then run `barnabas cluster level`", e.Name, state.Release04Level))
		case clusterWide && entity != state.AllBrokers:
			return faultOf(kerr.InvalidRequest, e.Name+" is a cluster-wide setting; set it as the default for all brokers")
		}
	}
	return nil
}
