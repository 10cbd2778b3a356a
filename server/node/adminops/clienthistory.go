package adminops

import (
	"context"
	"encoding/json"
	"path"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/console"
	"github.com/barnabas-mq/barnabas/server/kafka"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// The client history (console.ClientHistory) lists the clients that a node has seen, including those that have
// disconnected. This file feeds it, and collects the histories of the other brokers.

// methodSeenClients returns the callee's client history as a JSON []console.SeenClient. It has no payload.
const methodSeenClients = "console.guests"

func pagesClient(c kafka.Client) console.SeenClient {
	return console.SeenClient{ID: c.ID, Host: c.Host, Library: c.Software, Old: c.Old, Seen: c.LastRequest}
}

// RecordClients maintains the history of clients seen. It waits until the node serves, because an
// earlier view may contain sessions that ended long ago.
func (pg *Pages) RecordClients(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-pg.Life.Served:
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case r := <-pg.registrations:
				pg.clientHistory.NoteConsumer(r.view, r.session)
			}
		}
	})
	pg.clientHistory.Run(ctx, func() []console.SeenClient {
		pg.collectTopicUse()
		pg.clientHistory.Note(console.ZooKeeperClients(pg.Raft.View())...)
		return pg.clients()
	})
	return nil
}

// registration is the session of a ZooKeeper-based consumer, with the view in which it has registered.
type registration struct {
	view    *state.View
	session id.SessionID
}

// maxQueuedRegistrations limits the views that wait for RecordClients.
const maxQueuedRegistrations = 256

// ZnodeCreated records ZooKeeper-based consumers that are too short-lived for periodic sampling. It runs
// while the Raft log is applied, so it never waits.
func (pg *Pages) ZnodeCreated(v *state.View, znode string) {
	if isRegistration, _ := path.Match("/consumers/*/ids/*", znode); !isRegistration { // the pattern is valid
		return
	}
	z, exists := v.Znode(znode)
	if !exists || !pg.hasServed() {
		return
	}
	select {
	case pg.registrations <- registration{v, z.Stat.Session()}:
	default: // sampling finds the consumer if it stays
	}
}

// hasServed is false while the Raft log is replayed at the start.
func (pg *Pages) hasServed() bool {
	select {
	case <-pg.Life.Served:
		return true
	default:
		return false
	}
}

// ClientLeft, like SessionOpened, records clients too short-lived for periodic sampling.
func (pg *Pages) ClientLeft(c kafka.Client) { pg.clientHistory.NoteSeen(pagesClient(c)) }

// SessionOpened adds the client of a new ZooKeeper session to the history.
func (pg *Pages) SessionOpened(v *state.View, session id.SessionID) {
	if pg.hasServed() {
		pg.clientHistory.Note(console.SessionClient(v, session))
	}
}

// SeenClients collects the client histories of all live brokers concurrently.
func (pg *Pages) SeenClients(ctx context.Context) []console.SeenClient {
	all := pg.clientHistory.SeenClients()
	for _, answer := range peers.Query[[]console.SeenClient](ctx, pg.Peers, peers.Request{Method: methodSeenClients, Bulk: true}) {
		all = append(all, answer.Value...)
	}
	return all
}

func (pg *Pages) handleSeenClients(context.Context, peer.Peer, []byte) ([]byte, error) {
	return json.Marshal(pg.clientHistory.SeenClients())
}
