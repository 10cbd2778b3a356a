package zkcompat

import "time"

// bucket is a token bucket for one connection's reads.
type bucket struct {
	left float64
	at   time.Duration // boot time of the last refill; 0: unused, and so full
}

// take consumes one token and returns how long the read must wait.
func (b *bucket) take(now time.Duration, rate, burst int) time.Duration {
	if b.at == 0 {
		b.left = float64(burst)
	} else {
		b.left = min(b.left+float64(rate)*(now-b.at).Seconds(), float64(burst))
	}
	b.at = now
	b.left--
	if b.left >= 0 {
		return 0
	}
	return time.Duration(-b.left / float64(rate) * float64(time.Second))
}

// throttleRead delays a group member that exceeds the read rate. Some old consumers poll in a tight
// loop while a partition has no leader or no broker responds. Pings are unaffected. It returns
// false if the connection closed.
func (c *conn) throttleRead() bool {
	wait := c.reads.take(c.s.cfg.Clock.Boot(), c.s.cfg.ReadRate, c.s.cfg.ReadBurst)
	if wait <= 0 {
		return true
	}
	if c.s.published().Unlimited(c.observer()) {
		c.reads = bucket{}
		return true
	}
	if c.s.stats.slowed.Add(1)%1000 == 1 {
		c.warn("throttling a consumer that exceeds the read rate limit", "rate", c.s.cfg.ReadRate)
	}
	c.s.stats.slowedFor.Add(int64(wait))
	t := time.NewTimer(wait)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-c.ctx.Done():
		return false
	}
}
