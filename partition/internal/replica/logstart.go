package replica

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// logStart is the replicas' agreement on the log start offset. An offset is agreed once every electable replica
// has reached it. Replica.mu guards the fields, and Retention drives them.
//
// Invariants:
//   - On a leader, every electable replica has reached agreed. A follower copies it from its leader.
//   - target and inherited belong to one tenure, and are 0 outside it. Only a mirror's rewind lowers target.
//   - A new leader finishes its predecessor's deletion: while inherited is not agreed, it is a target.
type logStart struct {
	agreed       id.Offset
	inherited    id.Offset // the leader's log start at its election; reads wait until it is agreed
	target       id.Offset // the leader's next log start offset, applied after the followers
	why          string    // reason for target, for logging
	deleteFailed bool      // this follower failed to persist the leader's log start offset
}

func (s *logStart) beginTenure(own id.Offset) {
	s.inherited = own
	s.target = s.unagreed()
}

func (s *logStart) endTenure() {
	s.inherited = 0
	s.target = 0
	s.why = ""
}

// unagreed returns the inherited log start offset until it is agreed, and then 0.
func (s *logStart) unagreed() id.Offset {
	if s.agreed < s.inherited {
		return s.inherited
	}
	return 0
}

// raise sets a leader's target, unless that would lower it.
func (s *logStart) raise(to id.Offset, why string) {
	if to > s.target {
		s.target = to
		s.why = why
	}
}

// announced returns the log start offset that a leader asks its followers to adopt.
func (s *logStart) announced(own id.Offset) id.Offset { return max(own, s.target) }

// deleting reports whether a leader's target has yet to be agreed.
func (s *logStart) deleting() bool { return s.agreed < s.target }

// agree records that all electable replicas have reached a log start offset.
func (s *logStart) agree(start id.Offset) { s.agreed = start }

// follow applies the log start offset of a fetch response. own is the follower's.
func (s *logStart) follow(announced id.Offset, pending bool, own id.Offset) {
	s.deleteFailed = s.deleteFailed && announced > own
	if !pending {
		s.agreed = announced
	}
}

// triedToDelete records where a follower's log starts after it tried to adopt the announced offset.
func (s *logStart) triedToDelete(announced, own id.Offset) (failed bool) {
	s.deleteFailed = own < announced
	return s.deleteFailed
}

// rewind follows a mirror that has restarted the log at a lower offset.
func (s *logStart) rewind(own id.Offset) {
	s.agreed = min(s.agreed, own)
	s.target = min(s.target, own)
}
