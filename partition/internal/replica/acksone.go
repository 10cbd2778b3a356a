package replica

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// An acks=1 write is normally acknowledged immediately. During a controlled shutdown or just after
// an election, it waits for electable followers that might otherwise never fetch it.
// replication.Leader.AckLimit is the offset below which no wait is needed.

// admitOneLocked rejects an acks=1 write that could not be acknowledged, so that the producer's retries leave no duplicates in the log.
func (r *Replica) admitOneLocked() error {
	switch lead := &r.s.lead; {
	case lead.superseded:
		return fmt.Errorf("%w: %s has a new leader", errcode.ErrNotLeader, r)
	case lead.acked < lead.acksOneEnd && lead.leaseLostAt != 0:
		return fmt.Errorf("%w: %s has no metadata quorum, and a stopped replica could be elected without this write", errcode.ErrNotLeader, r)
	}
	return nil
}

// acknowledgeOneLocked lets an appended acks=1 write be acknowledged at once, or makes it wait.
func (r *Replica) acknowledgeOneLocked(epoch id.LeaderEpoch, end id.Offset, a *Acks, i int) {
	if lead := &r.s.lead; r.s.role == Leading && !lead.superseded {
		lead.acksOneEnd = max(lead.acksOneEnd, end)
		if leader := r.leaderLocked(0); end <= max(lead.acked, leader.AckLimit(r.s.hw)) {
			r.releaseOnesLocked(&leader)
			return
		}
		r.considerISRLocked(r.env.Clock.Boot()) // an eligible replica outside the ISR may have to lose its eligibility
	}
	r.awaitLocked(epoch, end, a, i)
}

// releaseOnesLocked acknowledges the waiting acks=1 writes below the limit.
func (r *Replica) releaseOnesLocked(leader *replication.Leader) {
	lead := &r.s.lead
	if lead.acked >= lead.acksOneEnd {
		return
	}
	lead.acked = max(lead.acked, min(lead.acksOneEnd, leader.AckLimit(r.s.hw)))
	lead.acks = slices.DeleteFunc(lead.acks, func(w *ackWait) bool {
		if w.of.one && w.need <= lead.acked {
			w.settle(nil)
		}
		return w.settled
	})
}
