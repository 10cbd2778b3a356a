package replication

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// A demoted broker (state.View.Demoted) keeps replicating, but is in the ISR only while the partition
// needs it: to reach MinISR, or to complete a reassignment. Leaving takes more evidence than staying
// out, so a new leader that has not seen its followers yet changes nothing.

// keepsOut reports whether b is demoted, and isr can accept writes without it.
func (l *Leader) keepsOut(b id.BrokerID, isr []id.BrokerID) bool {
	return l.View.Demoted(b) && !slices.Contains(l.Target, b) && l.enoughWithout(b, isr, func(*Follower) bool { return true })
}

// withoutDemoted removes a demoted follower from isr if MinISR other members are known to have all
// committed and inherited records. Its log must have matched the leader's, or it might be longer.
func (l *Leader) withoutDemoted(isr []id.BrokerID, hw id.Offset) []id.BrokerID {
	complete := func(f *Follower) bool { return f.HasFetched() && f.End >= max(hw, l.Took) }
	for i, b := range isr {
		if f := l.Followers[b]; f != nil && f.HasFetched() && l.keepsOut(b, isr) && l.enoughWithout(b, isr, complete) {
			return slices.Delete(isr, i, i+1)
		}
	}
	return isr
}

// enoughWithout reports whether MinISR members other than b can write and are not shutting down.
// Followers must also satisfy counts.
func (l *Leader) enoughWithout(b id.BrokerID, isr []id.BrokerID, counts func(*Follower) bool) bool {
	staying := 0
	for _, member := range isr {
		f := l.Followers[member]
		leaderStays := member == l.Self.Broker && !l.Stopping && !l.CannotWrite
		followerStays := member != b && f != nil && !f.Leaving && !f.Stopping && counts(f)
		if leaderStays || followerStays {
			staying++
		}
	}
	return staying >= l.MinISR
}
