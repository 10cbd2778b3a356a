package replica

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
)

// An acks=1 write is normally acknowledged immediately. During a controlled shutdown or just after
// an election, it waits for electable followers that might otherwise never fetch it.
// replication.Leader.AckLimit is the offset below which no wait is needed.

// admitOne rejects an acks=1 write that could not be acknowledged, so that the producer's retries leave no duplicates in the log.
func (ld *leadership) admitOne() error {
	switch lead := &ld.term; {
	case lead.acks.holdsOnes() && lead.leaseLostAt != 0:
		return fmt.Errorf("%w: %s has no metadata quorum, and a stopped replica could be elected without this write", errcode.ErrNotLeader, ld.meta)
	case lead.leaseLostAt != 0 && ld.replaced(ld.env.Clock.Boot()): // a successor would truncate it
		return fmt.Errorf("%w: %s cannot reach the controller or its followers", errcode.ErrNotLeader, ld.meta)
	}
	return nil
}

// acknowledgeOne reports whether an appended acks=1 write is acknowledged at once. Otherwise it must wait.
func (ld *leadership) acknowledgeOne(end id.Offset) bool {
	if lead := &ld.term; ld.role == Leading && !lead.superseded {
		lead.acks.appendedOne(end)
		if leader := ld.input(0); end <= max(lead.acks.acked, leader.AckLimit(ld.store.hw)) {
			lead.acks.releaseOnes(&leader, ld.store.hw)
			return true
		}
		ld.considerISR(ld.env.Clock.Boot()) // an eligible replica outside the ISR may have to lose its eligibility
	}
	return false
}
