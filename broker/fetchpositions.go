package broker

import (
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// fetchPositions remembers the offset at which one connection last fetched each partition.
type fetchPositions struct {
	mu      sync.Mutex
	offsets map[id.TopicPartition]id.Offset // -1: the client was sent to another replica
}

func (f *fetchPositions) record(items []partition.FetchItem, results []partition.FetchResult) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.offsets == nil {
		f.offsets = map[id.TopicPartition]id.Offset{}
	}
	for i := range results {
		switch tp := (id.TopicPartition{Topic: items[i].Topic, Partition: items[i].Partition}); {
		case results[i].Err != nil:
		case results[i].Nearby != nil:
			f.offsets[tp] = -1
		default:
			f.offsets[tp] = items[i].Offset
		}
	}
}

// current returns a copy of the offsets, and forgets those of deleted topics.
func (f *fetchPositions) current(v *state.View) map[id.TopicPartition]id.Offset {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.offsets, func(tp id.TopicPartition, _ id.Offset) bool {
		_, exists := v.Topic(tp.Topic)
		return !exists
	})
	return maps.Clone(f.offsets)
}

// FetchPositions calls fn with the offset of each open connection's last successful fetch of each
// partition. The offset is -1 if the client was sent to a replica in its rack.
func (s *Server) FetchPositions(v *state.View, fn func(clientID, host string, tp id.TopicPartition, offset id.Offset)) {
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		if clientID := c.client.Load(); clientID != nil {
			for tp, offset := range c.fetchGate.fetched.current(v) {
				fn(*clientID, c.host, tp, offset)
			}
		}
	}
}
