// Package clock abstracts wall time and boot time, so that tests can control them. Timers use
// package time directly, which testing/synctest virtualizes. System is the real Clock and is safe
// for concurrent use.
//
// The package also has the helpers for waiting and for periodic work: Sleep, Every, Repeat and Beat.
package clock

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/faultinject"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
)

// Clock reads time for one process.
type Clock interface {
	// Now returns wall time, for display and timestamps. Do not use it for expiry.
	Now() time.Time
	// Boot returns the boot time: the monotonic time since the machine started, including suspension
	// (CLOCK_BOOTTIME on Linux). Leases and ages are measured by it. Readings of two machines are not comparable.
	Boot() time.Duration
}

// System is the machine's clock.
type System struct{}

var _ Clock = System{}

// Now returns time.Now.
func (System) Now() time.Time { return faultinject.Skew(time.Now()) }

// Boot returns the operating system's time since boot, including suspend.
func (System) Boot() time.Duration { return platform.Boot() }

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}
