package watchdog

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestEachWatchExpiresAfterItsOwnDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = 20 * time.Millisecond
		dog := New(delay)
		expired := make(chan time.Duration)
		watch := func() *Watch {
			began := time.Now()
			return dog.Watch(func() { expired <- time.Since(began) })
		}
		for range 2 { // the second round finds the timer unset
			stopped := watch()
			time.Sleep(delay / 4)
			first := watch()
			time.Sleep(delay / 4)
			watch()
			if !stopped.Stop() || first.Expired() {
				t.Fatal("a watch expired early")
			}
			for range 2 {
				if after := <-expired; after != delay {
					t.Errorf("a watch expired after %v, want %v", after, delay)
				}
			}
			if first.Stop() || stopped.Expired() {
				t.Error("a watch misreports whether it has expired")
			}
			time.Sleep(time.Minute)
		}
	})
}
