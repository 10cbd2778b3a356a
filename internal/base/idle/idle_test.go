package idle

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestTimeoutCountsFromTheLastProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		child, cancelChild := context.WithCancel(ctx)
		defer cancelChild()
		began := time.Now()
		for range 5 {
			time.Sleep(time.Second)
			Progress(child)
		}
		<-child.Done()
		if took := time.Since(began); took != 7*time.Second || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.Errorf("ended after %v with %v", took, ctx.Err())
		}
	})
}

func TestCancelIsNoTimeout(t *testing.T) {
	ctx, cancel := WithTimeout(t.Context(), time.Hour)
	if cancel(); !errors.Is(ctx.Err(), context.Canceled) {
		t.Error(ctx.Err())
	}
}
