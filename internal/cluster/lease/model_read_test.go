package lease

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// The read lease in the lease model (see model_world_test.go).

// fetchOffsets renews the read lease as a monitor does that fetches offsets for d.
func (n *node) fetchOffsets(d time.Duration) {
	const interval = 4 * time.Millisecond
	if d <= 0 || n.role != "leader" {
		return
	}
	term, asked := n.term, n.clock()
	n.confirmLeadership(term, func() {
		if n.w.plant.readFromReceipt {
			asked = n.clock()
		}
		n.read.Confirmed(id.Term(term), asked)
	})
	n.after(interval, func() { n.fetchOffsets(d - interval) })
}

// awaitsReadLeases reports whether this leader must not send entries or heartbeats yet.
func (n *node) awaitsReadLeases() bool {
	return n.clock()-n.elected < ReadWait && !n.w.plant.termSendsAtOnce
}

// checkReads verifies that no node holds a read lease once a later term has committed an entry.
func (w *world) checkReads() {
	for _, n := range w.nodes {
		holds := n.up && !n.paused && n.role == "leader" && n.read.Held(id.Term(n.term), n.clock())
		if holds && n.term < w.committedTerm {
			w.fail("node %d holds a read lease of term %d after a commit in term %d", n.id, n.term, w.committedTerm)
		}
	}
}

// replaceDuringFetches elects a successor without a timeout, as a leadership transfer does. The leader learns of
// it late, because it is paused, restarts, or receives its messages late or never.
func (w *world) replaceDuringFetches() {
	l := w.raftLeader()
	if l == nil {
		return
	}
	successor := w.nodes[(l.id+1)%voters]
	cutOff := func() { w.cutFor(3*time.Second, both(l.id, 0, 1, 2, 3, 4)...) }
	l.fetchOffsets(300 * time.Millisecond)
	impair := cutOff
	switch w.rng.IntN(4) {
	case 0:
		impair = func() {
			cutOff()
			w.pauseFor(l, w.between(time.Millisecond, 200*time.Millisecond))
		}
	case 1:
		impair = func() { w.killFor(l, time.Millisecond) }
	case 2:
		impair = func() {
			for i := range brokers {
				link := [2]int{i, l.id}
				w.slow[link] = 2 * ReadDuration
				w.after(time.Second, func() { delete(w.slow, link) })
			}
		}
	}
	at := w.between(50*time.Millisecond, 150*time.Millisecond)
	w.after(at, impair)
	successor.after(at+w.between(0, ReadDuration/2), func() { successor.campaign(false, l.id) })
}
