// Package synctest wraps testing/synctest, which can crash under the race detector.
//
// All timers of a bubble share one race detector context. If two threads run timers at once, they
// corrupt it (https://go.dev/issue/78156). Race builds therefore run bubbles on one thread at a time.
// The detector still finds races, because it compares happens-before relations, not timing.
package synctest

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

var (
	mu      sync.Mutex
	bubbles int // that are running
	procs   int // GOMAXPROCS before the first of them
)

// Test runs f in a new bubble.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if raceEnabled {
		enter()
		defer leave()
	}
	synctest.Test(t, f)
}

// Wait blocks until all other goroutines of the bubble are durably blocked.
func Wait() { synctest.Wait() }

func enter() {
	mu.Lock()
	defer mu.Unlock()
	if bubbles++; bubbles == 1 {
		procs = runtime.GOMAXPROCS(1)
	}
}

func leave() {
	mu.Lock()
	defer mu.Unlock()
	if bubbles--; bubbles == 0 {
		runtime.GOMAXPROCS(procs)
	}
}
