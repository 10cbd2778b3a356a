package clientports

import (
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestShutdownStepsWaitForRebalances(t *testing.T) {
	for _, c := range []struct{ rebalance, wait time.Duration }{
		{0, drainQuiet},
		{2 * time.Second, 2*time.Second + drainQuiet},
		{time.Hour, drainLimit},
	} {
		synctest.Test(t, func(t *testing.T) {
			var waits []time.Duration
			began := time.Now()
			step := func() { waits, began = append(waits, time.Since(began)), time.Now() } // starts another rebalance
			stepWhenQuiet(t.Context(), func() uint64 { return uint64(min(time.Since(began), c.rebalance)) }, step, step)
			if step(); !slices.Equal(waits, []time.Duration{c.wait, c.wait, c.wait}) {
				t.Errorf("with rebalances of %v it waited %v, want %v each", c.rebalance, waits, c.wait)
			}
		})
	}
}
