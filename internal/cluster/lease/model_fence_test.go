package lease

import (
	"fmt"
	"time"
)

// The lease model's checks of a fence for silence (see model_world_test.go). They measure the world's
// time, which no node knows.

const (
	// timeToCopy is how long followers have to fetch a record that their leader acknowledged alone. It
	// is FenceAfter minus Duration, less the drift of the clocks.
	timeToCopy = 470 * time.Millisecond
	// timeToReport is how long a broker has to reach a new controller: the session timeout, less drift.
	timeToReport = 1980 * time.Millisecond
)

// checkCommitted verifies that a leader stops acknowledging acks=1 alone well before a fence replaces it.
func (w *world) checkCommitted(c command, before *machine) {
	if c.kind != "fence" || c.knownDead {
		return
	}
	row := before.brokers[c.broker]
	takesEffect := row.live && row.brokerEpoch == c.brokerEpoch
	last := w.ackedAlone[c.broker]
	if takesEffect && last != 0 && w.now()-last < timeToCopy {
		w.fail("node %d is fenced %v after it acknowledged acks=1 alone", c.broker, w.now()-last)
	}
}

// checkPatience verifies that the controller, which is about to fence b, has given it time to report.
func (n *node) checkPatience(b int) {
	age := n.w.now() - n.began
	mayFenceEarly := b == n.st.predecessor || n.w.plant.oldControllers
	if !mayFenceEarly && age < timeToReport {
		n.w.fail("node %d fences node %d only %v after it became the controller", n.id, b, age)
	}
}

// fail records the first violation.
func (w *world) fail(format string, args ...any) {
	if w.failed == "" {
		w.failed = fmt.Sprintf(format, args...)
	}
}
