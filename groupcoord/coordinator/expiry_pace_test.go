package coordinator

import (
	"fmt"
	"testing"
	"time"
)

// A scan passes over more unexpired groups than one step visits, and removes a backlog within seconds.
func TestExpiryKeepsUpWithAbandonedGroups(t *testing.T) {
	s := newExpiryHarness(t)
	const groups = 1100
	for i := range groups {
		s.commit(commit{group: fmt.Sprint("kept-", i), topic: "t"})
		s.commit(commit{group: fmt.Sprint("unused-", i), topic: "t", retention: 1})
	}
	s.pass(time.Minute + 2*time.Second)
	if left := len(s.left()); left != groups {
		t.Errorf("%d offsets are left 2 s into the scan, want %d", left, groups)
	}
}
