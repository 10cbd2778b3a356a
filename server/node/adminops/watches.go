package adminops

import (
	"context"
	"encoding/json"

	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/server/console"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// methodWatching takes a znode path and returns a JSON zkcompat.Watching.
const methodWatching = "console.watching"

// Watching collects the watches on path from all live brokers. Failures are ignored, since an
// unresponsive broker soon loses its sessions.
func (pg *Pages) Watching(ctx context.Context, path string) []console.Watching {
	out := []console.Watching{console.Watching(pg.Ports.ZooKeeper.Watching(path))}
	query := peers.Request{Method: methodWatching, Payload: []byte(path)}
	for _, answer := range peers.Query[console.Watching](ctx, pg.Peers, query) {
		out = append(out, answer.Value)
	}
	return out
}

func (pg *Pages) handleWatching(_ context.Context, _ peer.Peer, path []byte) ([]byte, error) {
	return json.Marshal(pg.Ports.ZooKeeper.Watching(string(path)))
}
