package replica

import (
	"testing"
	"time"
)

// The lag clock advances by at most 2 s between checks, so a 30 s pause of the broker counts as 2
// s.
func TestLagClock(t *testing.T) {
	const s = time.Second
	c := newLagClock(100*s, 2*s)
	if got := c.at(101 * s); got != 101*s {
		t.Error(got)
	}
	c.check(101 * s)
	if got := c.at(131 * s); got != 103*s {
		t.Error("after a pause, before the next check: want 103s, got", got)
	}
	c.check(131 * s)
	if got := c.at(132 * s); got != 104*s {
		t.Error("1s after that check: want 104s, got", got)
	}
	if got := c.at(131*s - 1); got != 103*s-1 {
		t.Error("1ns before that check: want just under 103s, got", got)
	}
}
