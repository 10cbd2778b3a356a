package ratelimit

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		for _, step := range []struct {
			idle         time.Duration
			amount, rate float64
			want         time.Duration
		}{
			{0, 100, 100, 0}, // within the burst
			{0, 500, 100, 5 * time.Second},
			{time.Hour, 500, 100, 4 * time.Second}, // idle time restores only the burst
			{0, 500, 0, 0},
		} {
			time.Sleep(step.idle)
			start := time.Now()
			if err := l.Wait(t.Context(), step.amount, step.rate, time.Second); err != nil || time.Since(start) != step.want {
				t.Errorf("%+v: waited %v, %v", step, time.Since(start), err)
			}
		}
	})
}
