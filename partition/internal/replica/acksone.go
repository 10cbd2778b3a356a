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
	if ld.holdsLease(now) || now-ld.term.leaseLostAt < max(ld.replacedAfter(), MinAckWait) {
		return nil
	}
	return ld.errIsolated(errcode.ErrNotLeader)
}

// acknowledgeOne reports whether an appended acks=1 write is acknowledged at once. Otherwise it must wait.
func (ld *leadership) acknowledgeOne(end id.Offset) bool {
	if ld.role != Leading || ld.term.superseded {
		return false
	}
	acks, leader := &ld.term.acks, ld.input(0)
	acks.appendedOne(end)
	acks.releaseOnes(min(leader.AckLimit(ld.store.hw), ld.safeBelow())) // after the append, which may have taken any time
	if end <= acks.acked {
		return true
	}
	ld.considerISR(ld.env.Clock.Boot()) // an eligible replica outside the ISR may have to lose its eligibility
	return false
}

// safeBelow returns the offset below which no record is lost to a present or imminent successor.
func (ld *leadership) safeBelow() id.Offset {
	mayResign := ld.store.dir.Stalled() && len(ld.isr.members)+len(ld.isr.eligible) > 1
	if ld.holdsLease(ld.env.Clock.Boot()) && !mayResign {
		return ld.store.log.LogEnd()
	}
	return ld.store.hw
}
