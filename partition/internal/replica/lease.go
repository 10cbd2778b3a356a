package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// visibleLocked checks that hw may be exposed to consumers: it has reached the inherited log end,
// the inherited log start offset is agreed, and the lease is held. Read hw and the data first. With
// an error, wait is the delay before a retry, or 0 to return the error immediately.
func (r *Replica) visibleLocked(hw id.Offset) (wait time.Duration, err error) {
	if wait, err := r.leaseLocked(r.env.Clock.Boot()); err != nil {
		return wait, err
	}
	if hw < r.s.lead.epochStart {
		return UntilWoken, fmt.Errorf("%w: the high watermark of %s is %d, and leader epoch %d starts at offset %d", errcode.ErrOffsetNotAvailable, r, hw, r.s.epoch, r.s.lead.epochStart)
	}
	if r.pendingStartLocked() > 0 {
		return UntilWoken, fmt.Errorf("%w: %s is waiting for all electable replicas to reach log start offset %d", errcode.ErrOffsetNotAvailable, r, r.s.lead.inheritedStart)
	}
	return 0, nil
}

// pendingStartLocked returns the inherited log start offset until all electable replicas have
// reached it, and then 0.
func (r *Replica) pendingStartLocked() id.Offset {
	if r.s.startAgreed < r.s.lead.inheritedStart {
		return r.s.lead.inheritedStart
	}
	return 0
}

// leaseLocked checks the leader lease (docs/design/leases.md).
func (r *Replica) leaseLocked(now time.Duration) (wait time.Duration, err error) {
	if r.s.lead.resigning || r.s.lead.compare != nil {
		return 0, fmt.Errorf("%w: a leader change is in progress for %s", errcode.ErrNotLeader, r)
	}
	if from := r.s.lead.lease.ServesFrom(); now < from {
		return from - now, fmt.Errorf("%w: %s is waiting for the previous leader's lease to expire", errcode.ErrOffsetNotAvailable, r)
	}
	broker := r.env.Lease()
	if _, held := broker.Held(now); held { // saves listing the followers for each partition of each fetch
		return 0, nil
	}
	if _, may := r.s.lead.lease.MayServe(now, broker, r.membersLocked()); !may {
		return 0, fmt.Errorf("%w: %s: the broker lease has expired and followers have not fetched recently", errcode.ErrNotLeader, r)
	}
	return 0, nil
}

const (
	// replacedAfter is how long after losing its lease a leader can assume that the controller has
	// fenced and, if possible, replaced it.
	replacedAfter = time.Second
	// MinAckWait is the least time that a write waits for a leader change. Old producers make only
	// three attempts, which together should outlast a cluster restart.
	MinAckWait = 2500 * time.Millisecond
)

// checkLeaseLocked tracks when the lease was lost. After replacedAfter it fails waiting writes with
// ErrNotLeader, so that producers find the new leader.
func (r *Replica) checkLeaseLocked(now time.Duration) {
	if r.s.role != Leading {
		return
	}
	lead := &r.s.lead
	if _, may := lead.lease.MayServe(now, r.env.Lease(), r.membersLocked()); may || now < lead.lease.ServesFrom() {
		lead.leaseLostAt = 0
		return
	}
	if lead.leaseLostAt == 0 {
		lead.leaseLostAt = now
	}
	if !r.replacedLocked(now) {
		return
	}
	lead.acks = slices.DeleteFunc(lead.acks, func(w *ackWait) bool {
		if time.Since(w.of.begun) < MinAckWait {
			return false
		}
		w.settle(fmt.Errorf("%w: %s cannot reach the controller or its followers", errcode.ErrNotLeader, r))
		return true
	})
}

func (r *Replica) replacedLocked(now time.Duration) bool {
	return r.s.role == Leading && r.s.lead.leaseLostAt != 0 && now-r.s.lead.leaseLostAt >= replacedAfter
}

// membersLocked lists the electable followers.
func (r *Replica) membersLocked() []lease.Member {
	leader := r.leaderLocked(0)
	return leader.Members()
}

// Replaced reports whether this leader has been isolated for long enough that another has taken over.
func (r *Replica) Replaced() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.replacedLocked(r.env.Clock.Boot())
}

// ProvenDead ends the wait for the leases of a broker process that is known to have exited.
func (s *Set) ProvenDead(b id.BrokerID, epoch id.BrokerEpoch) {
	for _, r := range s.Active() {
		r.mu.Lock()
		if r.s.role == Leading {
			if s.env.BrokerEpoch(b) <= epoch {
				r.s.lead.lease.Gone(b)
			}
			r.s.hwWatch.wake()
		}
		r.mu.Unlock()
	}
}

// WaitsFor returns the brokers whose leases new leaders here are waiting out. See ProvenDead.
func (s *Set) WaitsFor() []id.BrokerID {
	var out []id.BrokerID
	now := s.env.Clock.Boot()
	for _, r := range s.Active() {
		if !r.row.Load().GraceNeeded {
			continue
		}
		var of []id.BrokerID
		r.mu.Lock()
		if r.s.role == Leading && r.s.lead.lease.ServesFrom() > now {
			of = r.s.lead.lease.Waits()
		}
		r.mu.Unlock()
		for _, b := range of {
			if !slices.Contains(out, b) {
				out = append(out, b)
			}
		}
	}
	return out
}

// BrokersChanged stops waiting for the leases of brokers that have re-registered or shut down, and
// re-evaluates comparisons and ISRs.
func (s *Set) BrokersChanged(v *state.View) {
	now := s.env.Clock.Boot()
	for _, r := range s.All() {
		r.mu.Lock()
		if r.s.role == Leading {
			for _, b := range r.s.lead.lease.Waits() {
				if row, ok := v.Broker(b); ok && (row.Liveness == state.Left || row.Epoch > r.s.lead.newest) {
					r.s.lead.lease.Gone(b)
					r.s.hwWatch.wake()
				}
			}
			r.compareLocked()
			r.considerISRLocked(now)
			r.s.startWatch.wake() // DeleteRecords waits for no dead broker
		}
		r.mu.Unlock()
	}
}
