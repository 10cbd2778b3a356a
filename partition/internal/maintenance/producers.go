package maintenance

import (
	"context"
	"sort"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
)

const (
	// producerBytes estimates the memory of one producer in one partition.
	producerBytes = 256
	// guaranteedProducers is the number of producers that a partition keeps under any limit.
	guaranteedProducers = 32
	// retryWindow is how long clients retry a batch by default: librdkafka's message.timeout.ms,
	// which is longer than Java's delivery.timeout.ms.
	retryWindow = 5 * time.Minute
	// recountEvery is how soon the budget notices producers that expired, and deleted replicas.
	recountEvery = time.Minute
)

// ProducerBudget keeps the producer state of all replicas within max.producer.state.bytes, at the
// expense of the partitions that have the most.
type ProducerBudget struct {
	env     *env.Env
	static  int // the limit without a dynamic setting; 0: none
	changed task.Pending[*replica.Replica]
	due     task.Signal

	// Only Run writes these, so it reads them without mu. It never holds mu while it waits for a
	// log, whose disk may hang.
	mu      sync.Mutex
	counts  map[*replica.Replica]int // the number of producers in each log; no zeros
	total   int                      // the sum of counts
	evicted int
}

// NewProducerBudget starts nothing.
func NewProducerBudget(e *env.Env, staticBytes int) *ProducerBudget {
	return &ProducerBudget{env: e, static: staticBytes, due: task.NewSignal(), counts: map[*replica.Replica]int{}}
}

// Changed queues replicas whose logs may have changed, and starts a round.
func (b *ProducerBudget) Changed(replicas []*replica.Replica) {
	b.changed.Add(replicas...)
	b.due.Notify()
}

// Run enforces the limit until ctx ends.
func (b *ProducerBudget) Run(ctx context.Context) {
	var recountAt time.Duration
	for b.due.Wait(ctx) {
		for _, r := range b.changed.Take() {
			b.count(r)
		}
		most := b.limit() / producerBytes
		exceeded := func() bool { return most > 0 && b.total > most }
		if now := b.env.Clock.Boot(); now >= recountAt || exceeded() { // never evict on stale counts
			recountAt = now + recountEvery
			for r := range b.counts {
				b.count(r)
			}
		}
		if exceeded() {
			b.trim(most - most/8) // stays above the alert's threshold
		}
	}
}

func (b *ProducerBudget) limit() int {
	if dynamic := int(b.env.Settings().Number(usage.ProducerStateKey, 0)); dynamic > 0 {
		return dynamic
	}
	return b.static
}

func (b *ProducerBudget) count(r *replica.Replica) {
	n := 0
	if st := r.Status(); st.Log != nil && st.Role != replica.Closed {
		n = st.Log.Producers().Count()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.total += n - b.counts[r]
	b.counts[r] = n
	if n == 0 {
		delete(b.counts, r)
	}
}

// trim applies the highest cap per partition at which target producers are left in all.
func (b *ProducerBudget) trim(target int) {
	keep := max(guaranteedProducers, sort.Search(target, func(each int) bool {
		left := 0
		for _, n := range b.counts {
			left += min(n, each)
		}
		return left >= target
	}))
	activeSince := b.env.LogNow() - retryWindow.Milliseconds()
	for r, n := range b.counts {
		if n <= keep {
			continue
		}
		if st := r.Status(); st.Log != nil && st.Role != replica.Closed {
			evicted := st.Log.Producers().Trim(keep, activeSince)
			b.mu.Lock()
			b.evicted += evicted
			b.mu.Unlock()
		}
		b.count(r)
	}
}

// Usage returns the bytes in use with the largest topics, and the number of evictions so far.
func (b *ProducerBudget) Usage() (_ usage.Limit, evicted int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	byTopic := map[string]int{}
	for r, n := range b.counts {
		byTopic[r.ID.Topic] += n * producerBytes
	}
	users := usage.Largest(byTopic)
	for i := range users {
		users[i].Name = "topic " + users[i].Name
	}
	return usage.Limit{Used: b.total * producerBytes, Max: b.limit(), Bytes: true, Users: users}, b.evicted
}
