package node

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/idle"
	"github.com/barnabas-mq/barnabas/partition"
)

const (
	// methodEnds asks a leader for high watermarks. The payload is []id.TopicPartition and the
	// response []id.Offset, with -1 for unknown. Both are JSON.
	methodEnds = "partition.ends"
	endsLimit  = 2 * time.Second
)

// logEnds implements broker.Deps.LogEnds by querying the leaders concurrently.
func (n *node) logEnds(ctx context.Context, of []id.TopicPartition) []id.Offset {
	out := make([]id.Offset, len(of))
	led := map[id.BrokerID][]int{}
	v, self := n.raft.View(), n.selfID()
	for i, tp := range of {
		out[i] = -1
		if p, ok := v.Partition(tp.Topic, tp.Partition); ok && p.Leader != id.NoBroker {
			led[p.Leader] = append(led[p.Leader], i)
		}
	}
	var wg sync.WaitGroup
	for leader, places := range led {
		wg.Go(func() {
			ctx, cancel := idle.WithTimeout(ctx, endsLimit)
			defer cancel()
			asked := make([]id.TopicPartition, len(places))
			for i, at := range places {
				asked[i] = of[at]
			}
			ends := []id.Offset(nil)
			if leader == self {
				ends = n.ownEnds(asked)
			} else if payload, err := json.Marshal(asked); err == nil {
				if b, err := n.cluster.CallBulk(ctx, cluster.ToBroker(leader), methodEnds, payload); err != nil || json.Unmarshal(b, &ends) != nil {
					return
				}
			}
			for i, end := range ends[:min(len(ends), len(places))] {
				out[places[i]] = end
			}
		})
	}
	wg.Wait()
	return out
}

func (n *node) ownEnds(of []id.TopicPartition) []id.Offset {
	out := make([]id.Offset, len(of))
	for i, tp := range of {
		end, err := n.parts.ListOffset(tp.Topic, tp.Partition, partition.TimestampLatest, -1, partition.ReadUncommitted)
		if out[i] = end.Offset; err != nil {
			out[i] = -1
		}
	}
	return out
}

func (n *node) handleEnds(_ context.Context, _ cluster.Peer, payload []byte) ([]byte, error) {
	var of []id.TopicPartition
	if err := json.Unmarshal(payload, &of); err != nil {
		return nil, fmt.Errorf("malformed request for log end offsets: %w", err)
	}
	return json.Marshal(n.ownEnds(of))
}
