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
		t.Error("before the check that ends a freeze", got)
	}
	c.check(131 * s)
	if got := c.at(132 * s); got != 104*s {
		t.Error("after it", got)
	}
	if got := c.at(131*s - 1); got != 103*s-1 {
		t.Error("read before the check", got)
	}
}
