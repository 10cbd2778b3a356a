package adminops

import (
	"context"
	"encoding/json"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/console"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// methodClients returns a JSON []console.SeenClient. Nodes up to version 0.11.0 omit Seen.
const methodClients = "console.clients"

// Clients collects the clients of all live brokers. silent lists those that did not respond or are
// fenced: a fenced broker may still have clients if only its peers cannot reach it.
func (pg *Pages) Clients(ctx context.Context) (all []console.SeenClient, silent []id.BrokerID) {
	all = pg.clients()
	answers := peers.Query[[]console.SeenClient](ctx, pg.Peers, peers.Request{Method: methodClients, Bulk: true})
	pg.Raft.View().Brokers(func(b *state.Broker) bool {
		answer, asked := answers[b.ID]
		all = append(all, answer.Value...)
		isFencedPeer := !asked && b.Liveness == state.Fenced && b.ID != pg.Life.BrokerID()
		if answer.Err != nil || isFencedPeer {
			silent = append(silent, b.ID)
		}
		return true
	})
	return all, silent
}

func (pg *Pages) handleClients(context.Context, peer.Peer, []byte) ([]byte, error) {
	return json.Marshal(pg.clients())
}

func (pg *Pages) clients() (out []console.SeenClient) {
	if kafka := pg.Ports.Kafka(); kafka != nil {
		for _, c := range kafka.Clients() {
			out = append(out, pagesClient(c))
		}
	}
	return out
}
