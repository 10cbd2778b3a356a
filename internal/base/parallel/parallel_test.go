package parallel

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestForBoundsConcurrencyAndStopsAtTheFirstError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		err := For(t.Context(), 100, 3, func(ctx context.Context, i int) error {
			if calls.Add(1); i == 0 {
				time.Sleep(time.Second)
				return io.EOF
			}
			<-ctx.Done()
			return ctx.Err()
		})
		if err != io.EOF || calls.Load() != 3 {
			t.Errorf("got %v after %d calls, want EOF after 3", err, calls.Load())
		}
	})
}

func TestForReportsSkippedCalls(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	calls := 0
	err := For(ctx, 10, 1, func(context.Context, int) error { calls++; cancel(); return nil })
	if err != context.Canceled || calls != 1 {
		t.Errorf("got %v after %d calls, want cancellation after 1", err, calls)
	}
}
