package peers

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/idle"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
)

const (
	// methodEnds asks a leader for high watermarks. The payload is []id.TopicPartition and the
	// response []id.Offset, with -1 for unknown. Both are JSON.
	methodEnds   = "partition.ends"
	QueryTimeout = 2 * time.Second
)

// LogEndsDeps holds the dependencies of LogEnds.
type LogEndsDeps struct {
	Cluster *peer.Cluster
	Raft    *raftmeta.Node
	Parts   *partition.Manager
	Life    *lifecycle.State
}

// LogEnds looks up high watermarks at the partition leaders.
type LogEnds struct{ LogEndsDeps }

// NewLogEnds registers RPC handlers, so it must be called before the cluster port starts.
func NewLogEnds(d LogEndsDeps) *LogEnds {
	le := &LogEnds{LogEndsDeps: d}
	le.Cluster.Handle(methodEnds, le.handleEnds)
	return le
}

// Lookup implements kafka.Deps.LogEnds by querying the leaders concurrently.
func (le *LogEnds) Lookup(ctx context.Context, of []id.TopicPartition) []id.Offset {
	out := make([]id.Offset, len(of))
	led := map[id.BrokerID][]int{}
	v, self := le.Raft.View(), le.Life.BrokerID()
	for i, tp := range of {
		out[i] = -1
		if p, ok := v.Partition(tp.Topic, tp.Partition); ok && p.Leader != id.NoBroker {
			led[p.Leader] = append(led[p.Leader], i)
		}
	}
	var wg sync.WaitGroup
	for leader, indexes := range led {
		wg.Go(func() {
			ctx, cancel := idle.WithTimeout(ctx, QueryTimeout)
			defer cancel()
			asked := make([]id.TopicPartition, len(indexes))
			for i, at := range indexes {
				asked[i] = of[at]
			}
			ends := []id.Offset(nil)
			if leader == self {
				ends = le.ownEnds(asked)
			} else if payload, err := json.Marshal(asked); err == nil {
				if b, err := le.Cluster.CallBulk(ctx, peer.ToBroker(leader), methodEnds, payload); err != nil || json.Unmarshal(b, &ends) != nil {
					return
				}
			}
			for i, end := range ends[:min(len(ends), len(indexes))] {
				out[indexes[i]] = end
			}
		})
	}
	wg.Wait()
	return out
}

func (le *LogEnds) ownEnds(of []id.TopicPartition) []id.Offset {
	out := make([]id.Offset, len(of))
	for i, tp := range of {
		end, err := le.Parts.ListOffset(tp.Topic, tp.Partition, partition.TimestampLatest, -1, partition.ReadUncommitted)
		if out[i] = end.Offset; err != nil {
			out[i] = -1
		}
	}
	return out
}

func (le *LogEnds) handleEnds(_ context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	var of []id.TopicPartition
	if err := json.Unmarshal(payload, &of); err != nil {
		return nil, fmt.Errorf("malformed request for log end offsets: %w", err)
	}
	return json.Marshal(le.ownEnds(of))
}
