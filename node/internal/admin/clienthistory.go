package admin

import (
	"context"
	"encoding/json"

	"github.com/barnabas-mq/barnabas/broker"
	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/console/pages"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/node/internal/peers"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// methodGuests returns the callee's client history as a JSON []pages.Guest. It has no payload.
const methodGuests = "console.guests"

func pagesClient(c broker.Client) pages.Client {
	return pages.Client{ID: c.ID, Host: c.Host, Library: c.Software, Old: c.Old}
}

// RecordClients maintains the history of clients seen. It waits until the node serves, because an
// earlier view may contain sessions that ended long ago.
func (pg *Pages) RecordClients(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-pg.Life.Served:
		pg.guests.Run(ctx, func() []pages.Client { return append(pg.clients(), pages.ZooKeeperClients(pg.Raft.View())...) })
	}
	return nil
}

// ClientLeft, like SessionOpened, records clients too short-lived for periodic sampling.
func (pg *Pages) ClientLeft(c broker.Client) { pg.guests.Note(pagesClient(c)) }

// SessionOpened adds the client of a new ZooKeeper session to the history.
func (pg *Pages) SessionOpened(v *state.View, session id.SessionID) {
	select {
	case <-pg.Life.Served:
		pg.guests.Note(pages.SessionClient(v, session))
	default: // the Raft log is being replayed
	}
}

// Guests collects the client histories of all live brokers concurrently.
func (pg *Pages) Guests(ctx context.Context) []pages.Guest {
	all := pg.guests.Guests()
	for _, answer := range peers.Query[[]pages.Guest](ctx, pg.Peers, peers.Request{Method: methodGuests, Bulk: true}) {
		all = append(all, answer.Value...)
	}
	return all
}

func (pg *Pages) handleGuests(context.Context, cluster.Peer, []byte) ([]byte, error) {
	return json.Marshal(pg.guests.Guests())
}
