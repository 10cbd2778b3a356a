package replica

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
)

// An acks=1 write waits for the lease before it is appended (AwaitsLease), and is then normally
// acknowledged immediately. It is appended but held in three cases:
//   - The lease has ended during the append, so a successor may already lack the write. It waits for
//     the lease or for the high watermark.
//   - The leader's disk is stalled, so a follower whose disk stalls too may take over without the write.
//   - During a controlled shutdown or just after an election, it waits for electable followers that
//     might otherwise never fetch it (replication.Leader.AckLimit).
//
// An acks=0 write has no response and is never resent, so it is appended unless admitOne rejects it.

// AwaitsLease reports whether an acks=1 write that arrived at a Boot time should wait before Append.
// If not, Append either finds the lease held or rejects the write.
func (s *Set) AwaitsLease(topic string, topicID id.TopicID, partition int32, arrived time.Duration) bool {
	r, err := s.LookupID(topic, topicID, partition)
	if err != nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lead.awaitsLease(arrived, s.env.Clock.Boot())
}

func (ld *leadership) awaitsLease(arrived, now time.Duration) bool {
	if ld.writable() != nil || ld.holdsLease(now) {
		return false
	}
	from := ld.rejectsFrom()
	return arrived < from && now < max(from, arrived+MinAckWait)
}

// rejectsFrom returns the Boot time from which a leader without a lease rejects acks=0 and acks=1.
func (ld *leadership) rejectsFrom() time.Duration {
	return ld.term.leaseLostAt + max(ld.replacedAfter(), MinAckWait)
}

// admitOne rejects a write with acks=0 or 1 once the leader must have been replaced.
func (ld *leadership) admitOne() error {
	if now := ld.env.Clock.Boot(); !ld.holdsLease(now) && now >= ld.rejectsFrom() {
		return ld.errIsolated(errcode.ErrNotLeader)
	}
	return nil
}

// acknowledgeOne reports whether an appended acks=1 write is acknowledged at once. Otherwise it must wait.
func (ld *leadership) acknowledgeOne(end id.Offset) bool {
	if ld.role != Leading || ld.term.superseded {
		return false
	}
	acks, leader := &ld.term.acks, ld.input(0)
	acks.appendedOne(end)
	acks.releaseOnes(min(leader.AckLimit(ld.store.hw), ld.sureBelow())) // after the append, which may have taken any time
	if end <= acks.acked {
		return true
	}
	ld.considerISR(ld.env.Clock.Boot()) // an eligible replica outside the ISR may have to lose its eligibility
	return false
}

// sureBelow returns the offset below which no record is lost to a present or imminent successor.
func (ld *leadership) sureBelow() id.Offset {
	mayResign := ld.store.dir.Stalled() && len(ld.isr.members)+len(ld.isr.eligible) > 1
	if ld.holdsLease(ld.env.Clock.Boot()) && !mayResign {
		return ld.store.log.LogEnd()
	}
	return ld.store.hw
}
