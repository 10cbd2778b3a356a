package main

import (
	"slices"
	"time"
)

// Old producers use acks=1 and do not retry, so a rejection costs them a record however short the
// outage is. A healthy leader must therefore hold a write at least until the configured timeouts have passed.

// rejection is an error response from the broker that acknowledged the previous write.
type rejection struct {
	at  time.Time
	err error
}

// checkRejection takes a rejection by a leader that also acknowledged the next write, and so was not replaced.
func (r *run) checkRejection(p *probe, leader int, rejected rejection) {
	r.mu.Lock()
	defer r.mu.Unlock()
	timeout := r.Config.timeout(sessionTimeoutKey)
	if !r.operated && mustHold(leader, rejected.at, timeout, r.past[r.recoveredFrom:]) {
		r.violate("early rejection",
			"node %d rejected an acks=1 write to %v at %.3f s, although it was healthy, stayed the leader, and no node had been silent for %v: %v",
			leader, p.partitionID, rejected.at.Sub(r.began).Seconds(), timeout, rejected.err)
	}
}

// mustHold reports whether all faults of the episode so far have silenced other nodes, less than timeout ago.
func mustHold(leader int, at time.Time, timeout time.Duration, faults []*fault) bool {
	faults = slices.DeleteFunc(slices.Clone(faults), func(f *fault) bool { return f.began.After(at) })
	return len(faults) > 0 && !slices.ContainsFunc(faults, func(f *fault) bool {
		return f.affects(leader) || !f.kind.silences || at.Sub(f.began) >= timeout
	})
}
