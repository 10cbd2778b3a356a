package replica

import (
	"slices"
	"sync"
	"time"
)

// Only active replicas are visited periodically. Every change activates a replica, and it stays active
// for as long as time alone could require something of it, or it has a problem to report.
//
// A replica is quiescent if it needs neither. The row is the partition's metadata. A follower is idle while it has
// the whole log, and its fetches are then recorded only once for its whole fetch session, in a Heartbeat
// (subscription.go).

// ticksAfterChange is how long a replica stays active at least: log.Forget frees the append cache on its second call.
const ticksAfterChange = 2

// activeList is locked after a replica.
type activeList struct {
	mu       sync.Mutex
	replicas []*Replica // appended to or replaced, never modified
}

func (a *activeList) add(r *Replica) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.replicas = append(a.replicas, r)
}

// Touch activates the replica and wakes its consumers, after its log or metadata was changed from outside this package.
func (r *Replica) Touch() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.watch.hw.wake()
	r.watch.touch()
}

// Active includes every replica that is failed, corrupt, incomplete or waiting for other brokers. The
// caller must not modify the result.
func (s *Set) Active() []*Replica {
	s.active.mu.Lock()
	defer s.active.mu.Unlock()
	return s.active.replicas
}

// Tick runs the time-based checks: follower lag, lease expiry and the reopening of failed logs. It
// returns the replicas that it visited, which include all that changed since the last call. One
// goroutine calls it.
func (s *Set) Tick(now time.Duration, sessions []*Heartbeat) []*Replica {
	s.lag.check(now)
	for _, h := range sessions {
		if s.overdue(h, now) {
			s.wakeIdle(h)
		}
	}
	visited := s.Active()
	var kept []*Replica
	for _, r := range visited {
		stillActive := r.tick(now)
		if stillActive {
			kept = append(kept, r)
		}
	}
	s.active.mu.Lock()
	defer s.active.mu.Unlock()
	// The list only grows at its end, so the replicas after the visited ones were activated during this call.
	s.active.replicas = append(kept, s.active.replicas[len(visited):]...)
	return visited
}

// tick runs the checks of one replica, and reports whether it stays in the active list.
func (r *Replica) tick(now time.Duration) (active bool) {
	r.mu.Lock()
	r.lead.compare()
	r.lead.considerISR(now)
	r.lead.checkLease(now)
	if r.quiescentLocked(now) {
		// This counts ticksLeft down. Each touch resets that to ticksAfterChange.
		r.watch.quietTick()
	}
	unhealthy := r.Faults.writeErr != nil || r.integrity.corruptOrLost()
	l := r.store.log
	role := r.lead.role
	reopenDue := now >= r.Faults.retryAt
	active = r.watch.ticksLeft > 0
	r.mu.Unlock()
	var size int64
	if l != nil && role != Closed {
		if err := l.Failed(); err != nil && role != Failed { // in the background
			r.Faults.fail("write", err)
		}
		l.Forget()
		size = l.Size()
	}
	r.Traffic.Stored.Add(size - r.countedBytes)
	r.countedBytes = size
	if role == Following && unhealthy {
		r.host.Fetchers.Refresh(r) // a write error expires
	} else if role == Failed && reopenDue {
		r.host.Reconcile(r.ID)
	}
	return active
}

// quiescentLocked reports whether only an event, or an overdue Heartbeat, can give the replica something to do.
func (r *Replica) quiescentLocked(now time.Duration) bool {
	switch {
	case r.lead.role == Closed:
		return true
	case r.lead.role == Failed || r.Faults.writeFailed():
		return false // a timeout ends the fault
	case r.integrity.corruptOrLost() || r.Row().MetadataLost:
		return false // health reports look only at active replicas
	}
	return r.lead.role != Leading || r.lead.quiescent(now)
}

// quiescent reports whether a leader waits for nothing, and its followers are idle or out of the ISR.
func (ld *leadership) quiescent(now time.Duration) bool {
	row := ld.meta.Row()
	switch {
	case ld.tenure.compare != nil:
		return false // a comparison has a timeout, and repeats failed proposals
	case ld.isr.busy(now):
		return false // a rejected ISR change is repeated
	case row.GraceNeeded || row.Unclean || row.Unsure:
		return false // considerISR has yet to clear the flag
	case ld.tenure.leaseLostAt != 0:
		return false // the lease returns, or held writes fail, without an event
	case now < ld.followers.lease.ServesFrom():
		return false // an earlier leader's lease has yet to expire
	case len(ld.tenure.acks.waits) > 0 || ld.store.hw < ld.store.log.LogEnd():
		return false // writes wait for followers that may have to leave the ISR
	case ld.logStart.deleting():
		return false // and so does a deletion
	}
	leader := ld.input(now)
	for b, f := range ld.followers.progress {
		idle := ld.followers.isIdle(b)
		staysInISR := !f.Leaving && slices.Contains(ld.isr.members, b)
		switch {
		case idle && !staysInISR:
			return false // it has to join or leave the ISR, and no fetch of its own will cause that
		case !idle && leader.Counts(b):
			return false // it is electable, and no heartbeat would reveal that it lags
		}
	}
	return true
}
