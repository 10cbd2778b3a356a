package maintenance

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

const (
	// pointApplyWait is how long this node may take to learn of a point that the controller has made.
	pointApplyWait = 2 * time.Second
	pointPoll      = 20 * time.Millisecond
)

// requestPoint asks for a recovery point that covers the current records. The channel is closed
// when the replicas can see that point, or when the request has failed.
func (j *Jobs) requestPoint(ctx context.Context) <-chan struct{} {
	done := make(chan struct{})
	j.env.Go(func(context.Context) {
		defer close(done)
		requested := j.env.View().Index()
		j.env.RequestPoint(ctx, requested)
		ctx, cancel := context.WithTimeout(ctx, pointApplyWait)
		defer cancel()
		for j.env.View().BackupIndex() <= requested {
			if !clock.Sleep(ctx, pointPoll) {
				return
			}
		}
	})
	return done
}
