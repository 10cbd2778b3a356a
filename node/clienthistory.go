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

// methodGuests: no payload; the answer is a list of pages.Guest as JSON.
const methodGuests = "console.guests"

func (d *dataDir) guestsFile() string { return filepath.Join(d.path, "clients.json") }

func pagesClient(c broker.Client) pages.Client {
	return pages.Client{ID: c.ID, Host: c.Host, Library: c.Software, Old: c.Old}
}

// keepGuests begins when this node serves. Sessions that its view has before may have ended long ago.
func (n *node) recordClients(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-n.served:
		n.guests.Run(ctx, func() []pages.Client { return append(n.clients(), pages.ZooKeeperClients(n.raft.View())...) })
	}
	return nil
}

// clientLeft and sessionOpened catch those that stay for a moment only.
func (n *node) clientLeft(c broker.Client) { n.guests.Note(pagesClient(c)) }

func (n *node) sessionOpened(v *state.View, session id.SessionID) {
	select {
	case <-n.served:
		n.guests.Note(pages.SessionClient(v, session))
	default: // the log is read again
	}
}

// Guests asks all live brokers at a time.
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
