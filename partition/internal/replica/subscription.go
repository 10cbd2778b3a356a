package replica

import (
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// A fetch restates the position of every partition in its session. For a follower that is caught up,
// the leader records this once per session, in a Heartbeat. The replica reads the heartbeat when it
// next needs the follower's lag or its own lease.

// Heartbeat is the latest fetch of a session.
type Heartbeat struct {
	last      atomic.Pointer[beat]
	idleCount atomic.Int64 // the number of idle subscriptions, which depend on it
}

type beat struct {
	FollowerFetch
	boot, lag time.Duration // when it arrived or stopped waiting
}

// Beat records a fetch for the idle subscriptions of its session. Partitions that it removes or names
// must have been passed to Unsubscribe or RecordFetch before, because it says nothing about their
// previous positions.
func (s *Set) Beat(h *Heartbeat, f *FollowerFetch, now time.Duration) {
	h.last.Store(&beat{*f, now, s.lag.at(now)})
}

// overdue reports whether idle replicas may have to shrink their ISR, or have lost their lease.
func (s *Set) overdue(h *Heartbeat, now time.Duration) bool {
	if h.idleCount.Load() == 0 {
		return false
	}
	last := h.last.Load()
	_, leased := s.env.Lease().Held(now)
	followerLags := s.lag.at(now)-last.lag > s.env.ReplicaLagMax
	extendsLease := last.Stamped && now < last.Stamp+lease.Duration
	leaseLost := !leased && !extendsLease
	return followerLags || leaseLost
}

func (s *Set) wakeIdle(h *Heartbeat) {
	for _, r := range s.All() {
		r.mu.Lock()
		for _, sub := range r.lead.followers.subscriptions {
			if sub.Heartbeat == h {
				r.lead.followers.endIdle(sub)
				sub.Wake()
			}
		}
		r.mu.Unlock()
	}
}

// Subscribe adds the replica to a follower's session. Whenever there may be something new for the
// follower, it wakes the subscription. The session must then call RecordFetch regularly until TryIdle
// succeeds.
func (r *Replica) Subscribe(sub *Subscription) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lead.followers.subscribe(sub)
}

// Unsubscribe removes the replica from a session.
func (r *Replica) Unsubscribe(sub *Subscription) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lead.followers.unsubscribe(sub)
}

// TryIdle lets the Heartbeat stand in for RecordFetch, if the follower is known to have the whole log.
func (r *Replica) TryIdle(sub *Subscription, pos *replication.Position) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := sub.Heartbeat.last.Load()
	f := r.lead.followers.progress[last.From.Broker]
	switch {
	case f == nil || r.lead.leads(pos.Epoch) != nil:
		return false // the session has an error to return
	case f.Epoch != last.From.Epoch:
		return false // the recorded progress is that of another process
	case f.End != pos.Offset:
		return false // this position has not been accepted
	case f.End != r.store.log.LogEnd():
		return false // there are records to send
	}
	r.lead.followers.beginIdle(sub, last)
	return true
}
