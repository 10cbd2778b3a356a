package replica

import "time"

// Tick runs the time-based checks: follower lag, lease expiry and the reopening of failed logs.
func (s *Set) Tick(now time.Duration) {
	s.lag.check(now)
	for _, r := range s.All() {
		r.mu.Lock()
		r.compareLocked()
		r.considerISRLocked(now)
		r.checkLeaseLocked(now)
		l, reopen := r.s.log, r.s.role == Failed && now >= r.s.retryAt
		r.mu.Unlock()
		s.host.Fetchers.Refresh(r)
		if l != nil {
			l.Forget()
		}
		if reopen {
			s.host.Reconcile(r.ID)
		}
	}
}
