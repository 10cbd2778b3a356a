package transport

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// roundTripSamples covers about three seconds of heartbeats.
const roundTripSamples = 16

// roundTrips estimates the distance of each follower from its heartbeats, which need no disk.
type roundTrips struct {
	mu     sync.Mutex
	recent map[raft.ServerID][]time.Duration
}

func (r *roundTrips) observe(follower raft.ServerID, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.recent == nil {
		r.recent = map[raft.ServerID][]time.Duration{}
	}
	samples := append(r.recent[follower], took)
	r.recent[follower] = samples[max(len(samples)-roundTripSamples, 0):]
}

// to returns the shortest recent round trip, because a busy host only adds to it. It is 0 before the first.
func (r *roundTrips) to(follower raft.ServerID) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.recent[follower]) == 0 {
		return 0
	}
	return slices.Min(r.recent[follower])
}
