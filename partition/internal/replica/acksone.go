package replica

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// An acks=1 write is appended when it arrives, so that no later write overtakes it. The leader
// acknowledges it alone only while nobody may replace it. Otherwise the response is held until the
// electable followers have the write, or until the leader can no longer be replaced.
//
// mayBeReplaced covers failures. replication.Leader.AckLimit covers single followers that might never
// fetch the write, as during a controlled shutdown or just after an election.
//
// An acks=0 write has no response and is never resent, so it is appended unless admitOne rejects it.
//
// tenure.acks holds the waiting writes, and calls those with acks=1 "ones" (ackqueue.go). A lease assures the leader
// that it has no successor (lease.go). The leader is superseded once a successor has fetched its last records
// (takeover.go).

// admitOne rejects a write with acks=0 or 1 once the leader must have been replaced.
func (ld *leadership) admitOne() error {
	now := ld.env.Clock.Boot()
	if ld.holdsLease(now) || !ld.rejectsOnes(now) {
		return nil
	}
	return ld.errIsolated(errcode.ErrNotLeader)
}

// rejectsOnes reports whether a leader without a lease has stopped waiting for it to return.
func (ld *leadership) rejectsOnes(now time.Duration) bool {
	return now-ld.tenure.leaseLostAt >= max(ld.replacedAfter(), MinAckWait)
}

// acknowledgeOne reports whether an appended acks=1 write is acknowledged at once. Otherwise it must wait.
func (ld *leadership) acknowledgeOne(end id.Offset) bool {
	switch {
	case ld.role != Leading:
		return false // the replica has failed during the append
	case ld.tenure.superseded:
		return false // the next leader's final fetch may have missed the write
	}
	acks := &ld.tenure.acks
	leader := ld.input(0)
	acks.appendedOne(end)
	// The lease is checked after the append, which may have taken any time.
	acks.releaseOnes(min(leader.AckLimit(ld.store.hw), ld.safeBelow(&leader)))
	if end <= acks.acked {
		return true
	}
	ld.considerISR(ld.env.Clock.Boot()) // an eligible replica outside the ISR may have to lose its eligibility
	return false
}

// safeBelow returns the offset below which no record is lost to a present or imminent successor.
func (ld *leadership) safeBelow(leader *replication.Leader) id.Offset {
	safe := leader.End
	if !ld.mayBeReplaced() {
		return safe
	}
	for b, f := range leader.Followers {
		// That includes a follower that is only proposed for the ISR: the proposal may have committed
		// without this broker's knowledge. An electable follower has all committed records.
		if leader.Counts(b) {
			safe = min(safe, max(f.End, ld.store.hw))
		}
	}
	return safe
}

// mayBeReplaced reports whether a follower may be elected before it can fetch a record that is appended now.
func (ld *leadership) mayBeReplaced() bool {
	//plant:acks-on-fetches return !ld.holdsLease(ld.env.Clock.Boot()) || ld.store.dir.Hung() || ld.tenure.resigning
	return !ld.holdsBrokerLease() || ld.store.dir.Hung() || ld.tenure.resigning
}

// holdsBrokerLease reports whether the controller has promised not to fence this broker yet. Recent
// fetches are no substitute: they prove that there is no successor, but not that the controller will wait.
func (ld *leadership) holdsBrokerLease() bool {
	_, held := ld.env.Lease().Held(ld.env.Clock.Boot())
	return held
}
