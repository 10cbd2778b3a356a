package verify

import "sync"

// rebalances are the generations of a group in which a member was given its partitions. With ConsumerGroupHeartbeat they are its epochs.
type rebalances struct {
	mu          sync.Mutex
	generations map[int]bool
	last        map[string]int // by member, of consumers by ZooKeeper
}

func newRebalances() *rebalances {
	return &rebalances{generations: map[int]bool{}, last: map[string]int{}}
}

func (r *rebalances) reached(generation int32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.generations[int(generation)] = true
}

// reachedNext is for consumers by ZooKeeper, who are told no number. A member that was in the newest generation begins the next one.
// Any other has caught up. So two rebalances count as one if each member has seen only one of them.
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
