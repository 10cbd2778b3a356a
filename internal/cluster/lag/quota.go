package lag

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// quota returns the quota that throttled the partition's reader in at least half of the samples, or nil.
func (t *track) quota() (q *Quota) {
	throttled := 0
	for _, p := range t.points {
		if p.quota != nil {
			q = p.quota
			throttled++
		}
	}
	if 2*throttled < len(t.points) {
		return nil
	}
	return q
}

// idleQuota returns a quota that throttles the member while records wait in its buffer, or nil. Such a quota slows
// only the prefetching, so it is no proven cause.
func (m *member) idleQuota() *Quota {
	i := slices.IndexFunc(m.behind, func(t *track) bool { return t.quota() != nil })
	if i < 0 || m.drainsBuffer() {
		return nil
	}
	return m.behind[i].quota()
}

// drainsBuffer reports whether the member's commits follow its fetches. A partition without a commit cannot refute it.
func (m *member) drainsBuffer() bool {
	// Of the records that the member has fetched, overdue counts the uncommitted ones from before the
	// measurement, uncommitted counts all that are uncommitted, and received counts those from during it.
	var overdue, uncommitted, received id.Offset
	var commitAge float64 // in seconds
	hasCommitted := false
	for _, t := range m.behind {
		was, is := t.first(), t.last()
		if is.Committed < 0 || was.fetch == nil || is.fetch == nil {
			continue
		}
		overdue += max(was.fetch.Requested-1-is.Committed, 0) // a transaction's marker is not committed
		uncommitted += is.fetch.Requested - is.Committed
		received += is.fetch.Requested - was.fetch.Requested
		commitAge = max(commitAge, is.CommitAge.Seconds())
		hasCommitted = hasCommitted || is.Committed > was.Committed
	}
	if overdue == 0 {
		return true
	}
	// A member that commits rarely drains its buffer if it has received the uncommitted records since about its last commit.
	receivedSinceCommit := float64(received) / Window.Seconds() * (commitAge + Window.Seconds())
	return !hasCommitted && commitAge <= m.usualCommitWait().Seconds() && float64(uncommitted) <= receivedSinceCommit
}
