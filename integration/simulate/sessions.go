package main

import (
	"slices"
	"time"
)

// The checks of what a single fault may cost the ZooKeeper clients of locks.go (docs/dev/design/leases.md).

// disconnection is the loss of a client's connection to a healthy node, after a single fault of the controller.
type disconnection struct {
	fault *fault
	node  int
	cause error
}

// election is one that a node has won.
type election struct {
	term   int
	at     time.Time
	winner int
}

// disconnected checks that a single fault of another node costs no connection. After a fault of the
// controller, the verdict depends on an election that may not have ended, so checkDisconnections gives it.
func (c *contender) disconnected(cause error) {
	r := c.run
	f := r.singleFault()
	switch {
	case f == nil || f.affects(c.node):
	case f.atController:
		r.mu.Lock()
		defer r.mu.Unlock()
		r.disconnections = append(r.disconnections, disconnection{f, c.node, cause})
	default:
		r.violate("sessions", "the healthy node %d lost a ZooKeeper client after the single fault %q: %v", c.node, f.event, cause)
	}
}

// checkDisconnections must follow the recovery from an episode.
func (r *run) checkDisconnections() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range r.disconnections {
		if r.Config.silenceOutlastsHold(d.fault) || hadSplitVote(r.monitor.wonElections(), d.fault.began) {
			r.count(controllerElection)
		} else {
			r.violate("sessions", "the healthy node %d lost a ZooKeeper client after the single fault %q, although no vote was split: %v",
				d.node, d.fault.event, d.cause)
		}
	}
	r.disconnections = nil
}

// silenceOutlastsHold reports whether the voters may need longer to notice a fault of the controller than
// a node holds a client's responses. A refused connection is noticed at once.
func (c config) silenceOutlastsHold(f *fault) bool {
	hold := min(max(c.timeout(sessionTimeoutKey), lockSession/3), lockReadTimeout)
	return f.kind.detection != byRefusal && silenceTimeouts*c.timeout(heartbeatTimeoutKey) > hold
}

// hadSplitVote reports whether a term had no winner between the last election before a time and the next.
// won is in the order of time.
func hadSplitVote(won []election, since time.Time) bool {
	next := slices.IndexFunc(won, func(e election) bool { return !e.at.Before(since) })
	return next > 0 && won[next].term > won[next-1].term+1
}

// expired checks that a single fault costs no session.
func (c *contender) expired() {
	f := c.run.singleFault()
	if f != nil {
		c.run.violate("sessions", "session %x has expired after the single fault %q", c.session, f.event)
	}
}

// checkWait checks how long a single fault leaves the client without a response. The client may need its
// own timeouts to leave the faulty node, and to pass over it again.
func (c *contender) checkWait() {
	f := c.run.singleFault()
	if f == nil {
		return
	}
	waited := time.Since(later(f.began, c.served.Add(lockInterval)))
	promised := max(c.run.Config.controllerFailover(f), lockReadTimeout) + lockConnectTimeout
	if waited > promised+singleFaultMargin {
		c.run.violate("sessions", "a ZooKeeper client has had no response for %v after the single fault %q, and the manual promises %v",
			waited.Round(time.Millisecond), f.event, promised)
	}
}
