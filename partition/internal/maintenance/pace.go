package maintenance

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/ratelimit"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
)

// pace is a blocking byte rate limiter. A rate of 0 is unlimited.
type pace struct {
	perSecond float64
	limiter   ratelimit.Limiter
}

func (p *pace) wait(ctx context.Context, bytes int) error {
	return p.limiter.Wait(ctx, float64(bytes), p.perSecond, 0)
}

// yieldBytes is the work between two pauses of a yielder.
const yieldBytes = 512 << 10

// yielder pauses the work of one goroutine while producers wait for the syncs of the commit journal, whose latency
// env.Pressure follows.
type yielder struct {
	pressure *env.Pressure
	since    time.Time // the end of the last pause
	bytes    int       // processed since then
}

func (y *yielder) wait(ctx context.Context, bytes int) error {
	y.bytes += bytes
	if y.bytes >= yieldBytes {
		clock.Sleep(ctx, y.pressure.Pause(y.bytes, time.Since(y.since)))
		y.since, y.bytes = time.Now(), 0
	}
	return ctx.Err()
}

func newYielder(p *env.Pressure) *yielder { return &yielder{pressure: p, since: time.Now()} }
