package replica

import (
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
)

// An acks=1 write is appended when it arrives, so that no later write overtakes it, and is normally
// acknowledged immediately. Its response is held in three cases:
//   - The leader has no lease, so a successor may already lack the write. It waits for the lease or
//     for the high watermark.
//   - The leader's disk is stalled, so a follower whose disk stalls too may take over without the write.
//   - During a controlled shutdown or just after an election, it waits for electable followers that
//     might otherwise never fetch it (replication.Leader.AckLimit).
//
// An acks=0 write has no response and is never resent, so it is appended unless admitOne rejects it.

// admitOne rejects a write with acks=0 or 1 once the leader must have been replaced.
func (ld *leadership) admitOne() error {
	now := ld.env.Clock.Boot()
	switch {
	case ld.holdsLease(now):
		return nil
	case now-ld.term.leaseLostAt < max(ld.replacedAfter(), MinAckWait):
		return nil // the lease may yet return
	}
	return ld.errIsolated(errcode.ErrNotLeader)
}

// acknowledgeOne reports whether an appended acks=1 write is acknowledged at once. Otherwise it must wait.
func (ld *leadership) acknowledgeOne(end id.Offset) bool {
	switch {
	case ld.role != Leading:
		return false // the replica has failed during the append
	case ld.term.superseded:
		return false // the next leader's final fetch may have missed the write
	}
	acks := &ld.term.acks
	leader := ld.input(0)
	acks.appendedOne(end)
	// The lease is checked after the append, which may have taken any time.
	acks.releaseOnes(min(leader.AckLimit(ld.store.hw), ld.safeBelow()))
	if end <= acks.acked {
		return true
	}
	ld.considerISR(ld.env.Clock.Boot()) // an eligible replica outside the ISR may have to lose its eligibility
	return false
}

// safeBelow returns the offset below which no record is lost to a present or imminent successor.
func (ld *leadership) safeBelow() id.Offset {
	othersElectable := len(ld.isr.members)+len(ld.isr.eligible) > 1
	mayResign := ld.store.dir.Stalled() && othersElectable
	if ld.holdsLease(ld.env.Clock.Boot()) && !mayResign {
		return ld.store.log.LogEnd()
	}
	return ld.store.hw
}
