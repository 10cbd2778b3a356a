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

// visibleLocked says whether a high watermark of this epoch may be shown to consumers: it had reached what was taken over when
// it was read, the log start that was taken over is agreed, and the right to serve is held now. hw and data must have been read before. wait is how long until it is worth to ask again; 0 with an
// error: answer it at once.
func (r *Replica) visibleLocked(hw id.Offset) (wait time.Duration, err error) {
	if wait, err := r.leaseLocked(r.env.Clock.Boot()); err != nil {
		return wait, err
	}
	if hw < r.s.lead.epochStart {
		return UntilWoken, fmt.Errorf("%w: the high watermark of %s is %d, and leader epoch %d starts at offset %d", errcode.ErrOffsetNotAvailable, r, hw, r.s.epoch, r.s.lead.epochStart)
	}
	if r.unagreedLocked() > 0 {
		return UntilWoken, fmt.Errorf("%w: %s is waiting for all electable replicas to reach log start offset %d", errcode.ErrOffsetNotAvailable, r, r.s.lead.tookStart)
	}
	return 0, nil
}

// unagreedLocked is the log start that this leader took over, until it is agreed; then 0.
func (r *Replica) unagreedLocked() id.Offset {
	if r.s.startAgreed < r.s.lead.tookStart {
		return r.s.lead.tookStart
	}
	return 0
}

// leaseLocked is the right to serve (docs/design/leases.md).
func (r *Replica) leaseLocked(now time.Duration) (wait time.Duration, err error) {
	if r.s.lead.resigning || r.s.lead.compare != nil {
		return 0, fmt.Errorf("%w: a leader change is in progress for %s", errcode.ErrNotLeader, r)
	}
	if from := r.s.lead.right.ServesFrom(); now < from {
		return from - now, fmt.Errorf("%w: %s is waiting for the previous leader's lease to expire", errcode.ErrOffsetNotAvailable, r)
	}
	if _, may := r.s.lead.right.MayServe(now, r.env.Lease(), r.membersLocked()); !may {
		return 0, fmt.Errorf("%w: %s: the broker lease has expired and followers have not fetched recently", errcode.ErrNotLeader, r)
	}
	return 0, nil
}

const (
	// replacedAfter is for how long a leader has had no right to serve when another one surely leads, if any can: the Raft leader has fenced it by then.
	replacedAfter = time.Second
	// MinAckWait is how long a producer waits in any case. Old ones try three times in all, which should last for the restart of a cluster.
	MinAckWait = 2500 * time.Millisecond
)

// checkLeaseLocked keeps the time from which this leader has not had the right to serve. Producers that wait here for longer than it takes to be
// replaced are sent to the next leader.
func (r *Replica) checkLeaseLocked(now time.Duration) {
	if r.s.role != Leading {
		return
	}
	lead := &r.s.lead
	if _, may := lead.right.MayServe(now, r.env.Lease(), r.membersLocked()); may || now < lead.right.ServesFrom() {
		lead.severed = 0
		return
	}
	if lead.severed == 0 {
		lead.severed = now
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
	return r.s.role == Leading && r.s.lead.severed != 0 && now-r.s.lead.severed >= replacedAfter
}

// membersLocked lists the other members of the ISR as the leader must count it: whoever may lead next.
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

// ProvenDead ends the wait for the leases of a broker incarnation.
func (s *Set) ProvenDead(b id.BrokerID, epoch id.BrokerEpoch) {
	for _, r := range s.Active() {
		r.mu.Lock()
		if r.s.role == Leading {
			if s.env.BrokerEpoch(b) <= epoch {
				r.s.lead.right.Gone(b)
			}
			r.s.hwWatch.wake()
		}
		r.mu.Unlock()
	}
}

// WaitsFor returns the brokers whose death is worth a proof (ProvenDead): new leaders here wait for them before they answer.
func (s *Set) WaitsFor() []id.BrokerID {
	var out []id.BrokerID
	now := s.env.Clock.Boot()
	for _, r := range s.Active() {
		if !r.row.Load().GraceNeeded {
			continue
		}
		var of []id.BrokerID
		r.mu.Lock()
		if r.s.role == Leading && r.s.lead.right.ServesFrom() > now {
			of = r.s.lead.right.Waits()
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

// BrokersChanged takes proofs from the metadata: a broker that registered anew, or said goodbye, does not lead by an older row.
func (s *Set) BrokersChanged(v *state.View) {
	now := s.env.Clock.Boot()
	for _, r := range s.All() {
		r.mu.Lock()
		if r.s.role == Leading {
			for _, b := range r.s.lead.right.Waits() {
				if row, ok := v.Broker(b); ok && (row.Liveness == state.Left || row.Epoch > r.s.lead.newest) {
					r.s.lead.right.Gone(b)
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
