package verify

import "sync"

// rebalances counts the generations, or KIP-848 epochs, in which some member received an
// assignment.
type rebalances struct {
	mu          sync.Mutex
	generations map[int]bool
	last        map[string]int // latest generation of each ZooKeeper-based member
}

func newRebalances() *rebalances {
	return &rebalances{generations: map[int]bool{}, last: map[string]int{}}
}

func (r *rebalances) reached(generation int32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.generations[int(generation)] = true
}

// reachedNext infers a generation for ZooKeeper-based consumers, which have no generation ID. A
// member already in the latest generation starts a new one, and any other joins the latest. Two
// rebalances thus count as one if no member saw both.
func (r *rebalances) reachedNext(member string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if newest := len(r.generations); r.last[member] == newest {
		r.generations[newest+1] = true
	}
	r.last[member] = len(r.generations)
}

func (r *rebalances) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.generations)
}
