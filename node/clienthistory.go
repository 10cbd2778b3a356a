package node

import (
	"context"
	"encoding/json"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/broker"
	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/console/pages"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// methodGuests returns the callee's client history as a JSON []pages.Guest. It has no payload.
const methodGuests = "console.guests"

func (d *dataDir) guestsFile() string { return filepath.Join(d.path, "clients.json") }

func pagesClient(c broker.Client) pages.Client {
	return pages.Client{ID: c.ID, Host: c.Host, Library: c.Software, Old: c.Old}
}

// recordClients maintains the history of clients seen. It waits until the node serves, because an
// earlier view may contain sessions that ended long ago.
func (n *node) recordClients(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-n.served:
		n.guests.Run(ctx, func() []pages.Client { return append(n.clients(), pages.ZooKeeperClients(n.raft.View())...) })
	}
	return nil
}

// clientLeft, like sessionOpened, records clients too short-lived for periodic sampling.
func (n *node) clientLeft(c broker.Client) { n.guests.Note(pagesClient(c)) }

func (n *node) sessionOpened(v *state.View, session id.SessionID) {
	select {
	case <-n.served:
		n.guests.Note(pages.SessionClient(v, session))
	default: // the Raft log is being replayed
	}
}

// Guests collects the client histories of all live brokers concurrently.
func (s consoleNode) Guests(ctx context.Context) []pages.Guest {
	all := s.n.guests.Guests()
	for _, answer := range queryBrokers[[]pages.Guest](ctx, s, methodGuests, nil) {
		all = append(all, answer.value...)
	}
	return all
}

func (n *node) handleGuests(context.Context, cluster.Peer, []byte) ([]byte, error) {
	return json.Marshal(n.guests.Guests())
}
