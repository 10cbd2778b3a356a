package replica

import (
	"slices"
	"sync"
	"time"
)

// Only active replicas are visited periodically. Every change activates a replica, and it stays active for as long as time alone could require
// something of it, or it has a problem to report.

// ticksAfterChange is how long a replica stays active at least: log.Forget frees the append cache on its second call.
const ticksAfterChange = 2

// activeList is locked after a replica.
type activeList struct {
	mu       sync.Mutex
	replicas []*Replica // appended to or replaced, never modified
}

// Touch activates the replica after its log was changed from outside this package.
func (r *Replica) Touch() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.touchLocked()
}

func (r *Replica) touchLocked() {
	if r.s.ticksLeft == 0 {
		r.active.mu.Lock()
		r.active.replicas = append(r.active.replicas, r)
		r.active.mu.Unlock()
	}
	r.s.ticksLeft = ticksAfterChange
}

// Active includes every replica that is failed, corrupt, incomplete or waiting for other brokers. The caller must not modify the result.
func (s *Set) Active() []*Replica {
	s.active.mu.Lock()
	defer s.active.mu.Unlock()
	return s.active.replicas
}

// Tick runs the time-based checks: follower lag, lease expiry and the reopening of failed logs. It returns the replicas that it visited, which
// include all that changed since the last call. One goroutine calls it.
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
		if r.tick(now) {
			kept = append(kept, r)
		}
	}
	s.active.mu.Lock()
	defer s.active.mu.Unlock()
	s.active.replicas = append(kept, s.active.replicas[len(visited):]...)
	return visited
}

func (r *Replica) tick(now time.Duration) (active bool) {
	r.mu.Lock()
	r.compareLocked()
	r.considerISRLocked(now)
	r.checkLeaseLocked(now)
	if r.quiescentLocked(now) {
		r.s.ticksLeft--
	}
	unhealthy := r.s.writeErr != nil || r.s.corruptFrom >= 0 || r.s.lostBelow > 0
	l, role, due, active := r.s.log, r.s.role, now >= r.s.retryAt, r.s.ticksLeft > 0
	r.mu.Unlock()
	var size int64
	if l != nil && role != Closed {
		if err := l.Failed(); err != nil && role != Failed { // in the background
			r.fail("write", err)
		}
		l.Forget()
		size = l.Size()
	}
	r.Traffic.Stored.Add(size - r.countedBytes)
	r.countedBytes = size
	if role == Following && unhealthy {
		r.host.Fetchers.Refresh(r) // a write error expires
	} else if role == Failed && due {
		r.host.Reconcile(r.ID)
	}
	return active
}

// quiescentLocked reports whether only an event, or an overdue Heartbeat, can give the replica something to do.
func (r *Replica) quiescentLocked(now time.Duration) bool {
	row, lead := r.row.Load(), &r.s.lead
	switch {
	case r.s.role == Closed:
		return true
	case r.s.role == Failed || r.s.corruptFrom >= 0 || r.s.lostBelow > 0 || r.writeFailedLocked() || row.MetadataLost:
		return false
	case r.s.role != Leading:
		return true
	case lead.compare != nil || lead.pending != nil || now < lead.proposeAfter || row.GraceNeeded || row.Unclean || row.Unsure,
		lead.leaseLostAt != 0 || now < lead.lease.ServesFrom(),
		len(lead.acks) > 0 || r.s.hw < r.s.log.LogEnd() || r.s.startAgreed < lead.start:
		return false
	}
	leader := r.leaderLocked(now)
	for b, f := range lead.followers {
		idle := slices.ContainsFunc(r.s.subscriptions, func(sub *Subscription) bool { return sub.idle != nil && sub.idle.From.Broker == b })
		if inSync := idle && !f.Leaving && slices.Contains(r.s.isr, b); !inSync && (idle || leader.Counts(b)) {
			return false
		}
	}
	return true
}
