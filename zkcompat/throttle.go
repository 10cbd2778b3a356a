package zkcompat

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/ratelimit"
)

// throttle delays a group member that exceeds the read rate. Some old consumers poll in a tight
// loop while a partition has no leader or no broker responds. Pings are unaffected. It returns
// false if the connection closed.
func (rd *znodeReader) throttle() bool {
	c := rd.c
	rate := float64(c.s.cfg.ReadRate)
	burst := time.Duration(float64(c.s.cfg.ReadBurst) * float64(time.Second) / rate)
	wait := rd.rate.Charge(c.s.cfg.Clock.Boot(), 1, rate) - burst
	if wait <= 0 {
		return true
	}
	if c.s.published().Unlimited(c.observer()) {
		rd.rate = ratelimit.Limiter{}
		return true
	}
	if c.s.stats.slowed.Add(1)%1000 == 1 {
		c.warn("throttling a consumer that exceeds the read rate limit", "rate", c.s.cfg.ReadRate)
	}
	c.s.stats.slowedFor.Add(int64(wait))
	return clock.Sleep(c.ctx, wait)
}
