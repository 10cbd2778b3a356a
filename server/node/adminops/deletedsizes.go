package adminops

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/idle"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// methodDeletedBytes takes a JSON []id.TopicID, and returns a JSON []int64 in the same order.
const methodDeletedBytes = "console.deleted.bytes"

// DeletedBytes implements console.Node.
func (pg *Pages) DeletedBytes(ctx context.Context, topics []id.TopicID) (sums []int64, complete bool) {
	payload, _ := json.Marshal(topics) // IDs always encode
	replies := peers.Query[[]int64](ctx, pg.Peers, peers.Request{Method: methodDeletedBytes, Payload: payload, Bulk: true})
	if self := pg.Self(); self != id.NoBroker {
		replies[self] = pg.ownDeletedBytes(ctx, topics)
	}
	sums, complete = make([]int64, len(topics)), true
	for _, b := range pg.View().RegisteredBrokers() {
		sizes := replies[b.ID].Value
		if len(sizes) != len(topics) { // it is down, has a failed disk, or runs an older version
			complete = false
			continue
		}
		for i, bytes := range sizes {
			sums[i] += bytes
		}
	}
	return sums, complete
}

// ownDeletedBytes waits no longer for a hung disk than for another broker.
func (pg *Pages) ownDeletedBytes(ctx context.Context, topics []id.TopicID) peers.Reply[[]int64] {
	ctx, cancel := idle.WithTimeout(ctx, peers.QueryTimeout)
	defer cancel()
	result := make(chan peers.Reply[[]int64], 1)
	go func() {
		sizes, err := pg.Parts.DeletedBytes(topics)
		result <- peers.Reply[[]int64]{Value: sizes, Err: err}
	}()
	select {
	case reply := <-result:
		return reply
	case <-ctx.Done():
		return peers.Reply[[]int64]{Err: context.Cause(ctx)}
	}
}

func (pg *Pages) handleDeletedBytes(_ context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	var topics []id.TopicID
	err := json.Unmarshal(payload, &topics)
	if err != nil {
		return nil, fmt.Errorf("malformed request for the sizes of deleted topics: %w", err)
	}
	sizes, err := pg.Parts.DeletedBytes(topics)
	if err != nil {
		return nil, err
	}
	return json.Marshal(sizes)
}
