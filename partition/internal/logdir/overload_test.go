package logdir

import (
	"testing"
	"time"
)

func TestOnlyLastingWaitsAreAnOverload(t *testing.T) {
	const start, ms = time.Hour, time.Millisecond
	for _, c := range []struct {
		name        string
		every, took time.Duration
		writers     int
		want        bool
	}{
		{"one wait after another", 200 * ms, 200 * ms, 1, true},
		{"many writers share occasional waits", 1000 * ms, 200 * ms, 50, false},
		{"one hang", time.Minute, time.Minute, 50, false},
	} {
		var w waits
		for now := start + c.every; now <= start+time.Minute; now += c.every {
			for range c.writers {
				w.add(now, c.took)
			}
		}
		if got := w.prevail(start + 70*time.Second); got != c.want {
			t.Errorf("%s: overloaded just after the load: %t", c.name, got)
		}
		if w.prevail(start + 85*time.Second) {
			t.Errorf("%s: still overloaded 25 s after the load", c.name)
		}
	}
}
