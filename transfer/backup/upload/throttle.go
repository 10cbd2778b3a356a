package upload

import (
	"context"
	"time"
)

// minYieldingRate is the lowest rate, in bytes per second, to which producers slow an upload.
const minYieldingRate = 16 << 20

// throttle waits after bytes were read. Without a quota an upload yields to producers, but only so
// far that it still ends within half of the time that the round has.
func (j *job) throttle(ctx context.Context, bytes int) error {
	if j.BytesPerSecond > 0 {
		return j.quota.Wait(ctx, float64(bytes), float64(j.BytesPerSecond), time.Second)
	}
	period := min(j.Interval, j.req.Budget) / 2
	if j.cut.Pressure == nil || time.Since(j.began) >= period {
		return ctx.Err()
	}
	rate := j.cut.Pressure.Rate()
	if rate > 0 {
		rate = max(rate, minYieldingRate, float64(j.totalBacklog)/period.Seconds())
	}
	return j.quota.Wait(ctx, float64(bytes), rate, 0)
}
