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
	offsets map[id.TopicPartition]fetchPosition
}

// fetchPosition is a connection's position in one partition. Both offsets are -1 if the client was sent to
// another replica.
type fetchPosition struct {
	requested id.Offset
	// reached is above requested if the offsets between them hold nothing for the client. Before Fetch v4, a
	// client receives neither transaction markers nor empty batches, so it cannot move past them.
	reached id.Offset
}

func carriesRecords(r partition.FetchResult) bool { return len(r.Records) > 0 || r.File != nil }

func (f *fetchPositions) record(items []partition.FetchItem, results []partition.FetchResult) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.offsets == nil {
		f.offsets = map[id.TopicPartition]fetchPosition{}
	}
	// In a response with records, a partition may be empty only because the response is full.
	emptyResponse := !slices.ContainsFunc(results, carriesRecords)
	for i := range results {
		offset := items[i].Offset
		switch tp := (id.TopicPartition{Topic: items[i].Topic, Partition: items[i].Partition}); {
		case results[i].Err != nil:
		case results[i].Nearby != nil:
			f.offsets[tp] = fetchPosition{-1, -1}
		case emptyResponse && items[i].MaxBytes > 0 && results[i].Diverging == nil:
			f.offsets[tp] = fetchPosition{offset, max(offset, results[i].LastStable)}
		default:
			if last, known := f.offsets[tp]; !known || last.requested != offset || carriesRecords(results[i]) {
				f.offsets[tp] = fetchPosition{offset, offset}
			}
		}
	}
}

// current returns a copy of the offsets, and forgets those of deleted topics.
func (f *fetchPositions) current(v *state.View) map[id.TopicPartition]fetchPosition {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.offsets, func(tp id.TopicPartition, _ fetchPosition) bool {
		_, exists := v.Topic(tp.Topic)
		return !exists
	})
	return maps.Clone(f.offsets)
}

// FetchPositions calls fn with the offset of each open connection's last successful fetch of each
// partition. The offset is -1 if the client was sent to a replica in its rack. A fetch that had no record
// to return counts as one at the last stable offset of that time.
func (s *Server) FetchPositions(v *state.View, fn func(clientID, host string, tp id.TopicPartition, offset id.Offset)) {
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		if clientID := c.client.Load(); clientID != nil {
			for tp, position := range c.fetchGate.fetched.current(v) {
				fn(*clientID, c.host, tp, position.reached)
			}
		}
	}
}
