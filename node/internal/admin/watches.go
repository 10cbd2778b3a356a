package admin

import (
	"context"
	"encoding/json"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/console/pages"
	"github.com/barnabas-mq/barnabas/node/internal/peers"
)

// methodWatching takes a znode path and returns a JSON zkcompat.Watching.
const methodWatching = "console.watching"

// Watching collects the watches on path from all live brokers. Failures are ignored, since an
// unresponsive broker soon loses its sessions.
func (pg *Pages) Watching(ctx context.Context, path string) []pages.Watching {
	out := []pages.Watching{pages.Watching(pg.Ports.ZooKeeper.Watching(path))}
	query := peers.Request{Method: methodWatching, Payload: []byte(path)}
	for _, answer := range peers.Query[pages.Watching](ctx, pg.Peers, query) {
		out = append(out, answer.Value)
	}
	return out
}

func (pg *Pages) handleWatching(_ context.Context, _ cluster.Peer, path []byte) ([]byte, error) {
	return json.Marshal(pg.Ports.ZooKeeper.Watching(string(path)))
}
