package replication

import "github.com/barnabas-mq/barnabas/internal/base/id"

// EpochEnd is an OffsetForLeaderEpoch result: a log's largest epoch up to the requested one, and
// its end offset. It is (-1, -1) if unknown.
type EpochEnd struct {
	Epoch id.LeaderEpoch
	End   id.Offset
}

// Parts reports whether a follower's log, ending at offset in epoch last, has diverged (KIP-595).
// leader is the leader's EpochEnd for last.
func Parts(last id.LeaderEpoch, offset id.Offset, leader EpochEnd) bool {
	return last >= 0 && (leader.Epoch < last || leader.End < offset)
}

// CutAt returns a diverged follower's truncation offset (KIP-101, KIP-279,
// AbstractFetcherThread.getOffsetTruncationState). leader is the diverging epoch, own the
// follower's EpochEnd for it, and end its log end. A follower that lacks the epoch truncates to the
// end of the preceding one, and the next fetch repeats the check.
func CutAt(leader, own EpochEnd, end id.Offset) id.Offset {
	switch {
	case own.End < 0:
		return min(leader.End, end)
	case own.Epoch != leader.Epoch:
		return min(own.End, end)
	}
	return min(leader.End, own.End, end)
}

// EndOf returns the end offset of a log and the epoch of its last record, -1 if there is none.
func EndOf(l interface {
	LogEnd() id.Offset
	EpochAt(id.Offset) id.LeaderEpoch
}) EpochEnd {
	end := l.LogEnd()
	return EpochEnd{l.EpochAt(end - 1), end}
}

// Before orders the ends of two logs. A log that ends in a newer epoch has everything committed before that epoch.
// A log that was rebuilt after all records had been deleted may not know its last epoch; then only the offsets count.
func (a EpochEnd) Before(b EpochEnd) bool {
	epochUnknown := a.Epoch < 0 || b.Epoch < 0
	if a.Epoch == b.Epoch || epochUnknown {
		return a.End < b.End
	}
	return a.Epoch < b.Epoch
}
