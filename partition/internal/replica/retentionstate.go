package replica

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// retention owns the agreement on the log start offset, and how far compaction may go. Replica.mu
// guards it, and retention.go drives it.
//
// Invariants:
//   - On a leader, every electable replica has reached agreed. A follower copies it from its leader.
//   - target and inherited belong to one tenure, and are 0 outside it. Only a mirror's rewind lowers target.
//   - A new leader finishes its predecessor's deletion: while inherited is not agreed, it is a target.
type retention struct {
	agreed       id.Offset
	inherited    id.Offset // the leader's log start at its election; reads wait until it is agreed
	target       id.Offset // the leader's next log start offset, applied after the followers
	why          string    // reason for target, for logging
	deleteFailed bool      // this follower failed to persist the leader's log start offset
	hold         compactionHold
}

func (t *retention) beginTenure(logStart id.Offset) {
	t.inherited = logStart
	t.target = t.unagreed()
}

func (t *retention) endTenure() {
	t.inherited = 0
	t.target = 0
	t.why = ""
}

// unagreed returns the inherited log start offset until it is agreed, and then 0.
func (t *retention) unagreed() id.Offset {
	if t.agreed < t.inherited {
		return t.inherited
	}
	return 0
}

// raise sets a leader's target, unless that would lower it.
func (t *retention) raise(to id.Offset, why string) {
	if to > t.target {
		t.target = to
		t.why = why
	}
}

// announced returns the log start offset that a leader asks its followers to adopt.
func (t *retention) announced(logStart id.Offset) id.Offset { return max(logStart, t.target) }

// deleting reports whether a leader's target has yet to be agreed.
func (t *retention) deleting() bool { return t.agreed < t.target }

// agree records that all electable replicas have reached a log start offset.
func (t *retention) agree(start id.Offset) { t.agreed = start }

// follow applies the log start offset of a fetch response. own is the follower's.
func (t *retention) follow(announced id.Offset, pending bool, own id.Offset) {
	t.deleteFailed = t.deleteFailed && announced > own
	if !pending {
		t.agreed = announced
	}
}

// triedToDelete records where a follower's log starts after it tried to adopt the announced offset.
func (t *retention) triedToDelete(announced, own id.Offset) (failed bool) {
	t.deleteFailed = own < announced
	return t.deleteFailed
}

// rewind follows a mirror that has restarted the log at a lower offset.
func (t *retention) rewind(logStart id.Offset) {
	t.agreed = min(t.agreed, logStart)
	t.target = min(t.target, logStart)
}
