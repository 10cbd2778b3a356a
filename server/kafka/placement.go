package kafka

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// place assigns replicas to n partitions, the first of which is number from: leaders go round
// robin, and each further replica is shifted more with every round, so that the partitions of a
// broker that dies are spread over all others (kafka.admin.AdminUtils). Brokers are in ascending
// id. If each has a rack, a partition lies in as many racks as it can (KIP-36). start chooses the
// broker of partition 0, shift the distance of its second replica; rf must be within 1 to
// len(brokers). It is a pure function.
func place(brokers []*state.Broker, from, n int32, rf int, start, shift uint32) []*statepb.Assignment {
	brokers = alternating(brokers)
	count := uint32(len(brokers))
	out := make([]*statepb.Assignment, 0, n)
	for p := uint32(from); p < uint32(from)+uint32(n); p++ {
		first := (p + start) % count
		taken := []*state.Broker{brokers[first]}
		for j := uint32(0); j < uint32(rf)-1; j++ {
			distance := 1 + (shift%count+p/count+j)%(count-1)
			taken = append(taken, nextBroker(brokers, taken, first+distance))
		}
		a := &statepb.Assignment{Replicas: make([]int32, rf)}
		for i, b := range taken {
			a.Replicas[i] = int32(b.ID)
		}
		out = append(out, a)
	}
	return out
}

// nextBroker scans the ring of brokers from index at, and returns the first one not in taken, preferring
// one in an unused rack.
func nextBroker(brokers, taken []*state.Broker, at uint32) *state.Broker {
	var free *state.Broker
	for i := range brokers {
		b := brokers[(at+uint32(i))%uint32(len(brokers))]
		if slices.Contains(taken, b) {
			continue
		}
		if b.Rack != "" && !slices.ContainsFunc(taken, func(t *state.Broker) bool { return t.Rack == b.Rack }) {
			return b
		}
		if free == nil {
			free = b
		}
	}
	return free
}

// alternating orders brokers so that neighbours are in different racks, as far as they can be.
// Without racks they stay as they are.
func alternating(brokers []*state.Broker) (out []*state.Broker) {
	racks := map[string][]*state.Broker{}
	for _, b := range brokers {
		racks[b.Rack] = append(racks[b.Rack], b)
	}
	names := slices.Sorted(maps.Keys(racks))
	for round := 0; len(out) < len(brokers); round++ {
		for _, name := range names {
			if round < len(racks[name]) {
				out = append(out, racks[name][round])
			}
		}
	}
	return out
}

// seeds derives the start and shift for place from the random topic ID, so that single-partition
// topics are spread too.
func seeds(t id.TopicID) (start, shift uint32) {
	return binary.BigEndian.Uint32(t[0:]), binary.BigEndian.Uint32(t[4:]) >> 8
}
