package replica

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// isrState is the replica set and the ISR that the role was last given, and the leader's proposal to change them.
//
// Invariants:
//   - Within a role, rowEpoch only increases.
//   - At most one change is pending, and it is based on rowEpoch. It stays pending until it has a
//     result, a newer row makes it void, or the tenure ends.
type isrState struct {
	rowEpoch id.PartitionEpoch // partition epoch of the three lists
	replicas []id.BrokerID
	members  []id.BrokerID
	eligible []id.BrokerID

	pending *isrChange
	// proposeAfter is the Boot time before which no change is proposed, after a rejection.
	proposeAfter time.Duration
}

// isrChange is a pending AlterPartition. It is retried until it has a result, because an attempt
// with an unknown outcome may still commit.
type isrChange struct {
	base              id.PartitionEpoch // partition epoch that the change is based on
	isr               []id.BrokerID
	epochs            []id.BrokerEpoch // broker epochs of isr; 0 is not checked
	leasesExpired     bool             // earlier leaders' leases have expired; clears the row's GraceNeeded
	leaderEstablished bool             // the log comparison is over and the ISR has the inherited log
	clearEligible     bool             // clears the eligible leader replicas
}

// assign takes the lists from a row. That voids a change based on an earlier one.
func (s *isrState) assign(row *state.Partition) {
	s.rowEpoch = row.Epoch
	s.replicas = row.Replicas
	s.members = row.ISR
	s.eligible = row.Eligible
	if s.pending != nil && s.pending.base < row.Epoch {
		s.pending = nil
	}
}

func (s *isrState) forgetRow() { s.rowEpoch = -1 }

func (s *isrState) endTenure() {
	s.pending = nil
	s.proposeAfter = 0
}

// busy reports whether a change is pending or was just rejected.
func (s *isrState) busy(now time.Duration) bool { return s.pending != nil || now < s.proposeAfter }

// begin makes a change pending. The state is not busy.
func (s *isrState) begin(c isrChange) *isrChange {
	c.base = s.rowEpoch
	s.pending = &c
	return s.pending
}

// settle ends a change that has a result, unless it is void. The next one waits until notBefore.
func (s *isrState) settle(c *isrChange, notBefore time.Duration) {
	if s.pending == c {
		s.pending = nil
		s.proposeAfter = max(s.proposeAfter, notBefore)
	}
}

// proposed returns the ISR of the pending change, or nil.
func (s *isrState) proposed() []id.BrokerID {
	if s.pending == nil {
		return nil
	}
	return s.pending.isr
}

func (s *isrState) electable(b id.BrokerID) bool {
	return slices.Contains(s.members, b) || slices.Contains(s.eligible, b)
}
