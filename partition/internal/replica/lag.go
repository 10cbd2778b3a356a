package replica

import (
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/partition/replication"
)

// lagClock is a replication.LagClock that is safe for concurrent use. It measures follower lag
// without the time during which this broker was paused.
type lagClock struct {
	mu    sync.Mutex
	clock replication.LagClock
}

func newLagClock(boot, maxStep time.Duration) lagClock {
	return lagClock{clock: replication.NewLagClock(boot, maxStep)}
}

func (c *lagClock) at(boot time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.clock.At(boot)
}

func (c *lagClock) check(boot time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clock.Check(boot)
}

// lagLimit is how long the follower of a leader in this directory may lag.
func (s *syncer) lagLimit() time.Duration {
	return replication.LagLimit(s.env.ReplicaLagMax, time.Duration(s.last.Load()))
}

// LagLimit is how long a follower may lag at most.
func (s *Set) LagLimit() (limit time.Duration) {
	for _, dir := range s.syncers {
		limit = max(limit, dir.lagLimit())
	}
	return limit
}
