package health

import (
	"context"
	"encoding/json"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/peers"
	"github.com/barnabas-mq/barnabas/server/node/stall"
)

// methodMoves takes a JSON []stall.Owner, and returns a JSON []stall.Move.
const methodMoves = "group.moves"

// GroupStalls returns the partitions led here that a live group has stopped reading. The result is shared.
func (hm *Monitor) GroupStalls() []display.Stall {
	return hm.Ports.Stalls.Found()
}

// WatchGroups looks for partitions that a group has stopped reading, until ctx ends.
func (hm *Monitor) WatchGroups(ctx context.Context) error {
	beat := clock.NewBeat(hm.Clock, stall.SampleInterval)
	defer beat.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-beat.C:
			beat.Next()
			hm.scanGroups(ctx)
		}
	}
}

// scanGroups takes a sample.
func (hm *Monitor) scanGroups(ctx context.Context) {
	kafka, now := hm.Ports.Kafka(), hm.Clock.Boot()
	if kafka == nil {
		return
	}
	v := hm.Raft.View()
	sample := stall.Sample{Now: now, Date: time.Now(), View: v, Fetches: map[id.TopicPartition][]stall.Fetch{}}
	kafka.FetchPositions(v, func(clientID, host string, tp id.TopicPartition, offset id.Offset) {
		sample.Fetches[tp] = append(sample.Fetches[tp], stall.Fetch{ClientID: clientID, Host: host, Offset: offset})
	})
	sample.Log = func(tp id.TopicPartition) (stall.Log, bool) { return hm.ledLog(v, tp) }
	sample.Begin = hm.Lags.Begin
	sample.MovesElsewhere = func(owners []stall.Owner) []stall.Move { return hm.movesElsewhere(ctx, owners) }
	hm.Ports.Stalls.Check(sample)
}

// ledLog returns false for a partition that this broker does not serve as the leader.
func (hm *Monitor) ledLog(v *state.View, tp id.TopicPartition) (stall.Log, bool) {
	if row, ok := v.Partition(tp.Topic, tp.Partition); !ok || row.Leader != hm.Life.BrokerID() {
		return stall.Log{}, false
	}
	stable, stableErr := hm.Parts.ListOffset(tp.Topic, tp.Partition, partition.TimestampLatest, -1, partition.ReadCommitted)
	marks, err := hm.Parts.Marks(tp.Topic, tp.Partition)
	return stall.Log{Start: marks.LogStart, LastStable: stable.Offset, HighWatermark: marks.HighWatermark}, err == nil && stableErr == nil
}

// movesElsewhere asks the other brokers about owners. A broker that fails or lacks the method adds no
// moves, so it cannot hide a stall.
// An owner is the group member that holds a partition, and a move is its fetch or commit of a new offset. An owner
// that moves at another broker may only be working through a backlog there.
func (hm *Monitor) movesElsewhere(ctx context.Context, owners []stall.Owner) (moves []stall.Move) {
	payload, _ := json.Marshal(owners) // strings always encode
	for _, response := range peers.Query[[]stall.Move](ctx, hm.Peers, peers.Request{Method: methodMoves, Payload: payload, Bulk: true}) {
		moves = append(moves, response.Value...)
	}
	return moves
}

func (hm *Monitor) handleMoves(_ context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	var owners []stall.Owner
	err := json.Unmarshal(payload, &owners)
	if err != nil {
		return nil, err
	}
	return json.Marshal(hm.Ports.Stalls.Moves(hm.Clock.Boot(), owners))
}
