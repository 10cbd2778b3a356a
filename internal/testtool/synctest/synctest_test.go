package synctest

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// With testing/synctest, this crashes the race detector.
func TestTimersFireConcurrently(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	for range 10 {
		Test(t, func(*testing.T) {
			var wg sync.WaitGroup
			for range 4 {
				wg.Go(func() {
					for range 5000 {
						<-time.After(0)
					}
				})
			}
			wg.Wait()
		})
	}
	if after := runtime.GOMAXPROCS(0); after != before {
		t.Errorf("GOMAXPROCS is %d after the bubbles, and was %d", after, before)
	}
}
