package replication

import "github.com/barnabas-mq/barnabas/internal/id"

// EpochEnd is the largest leader epoch that a log has up to one that was asked for, and where it ends; (-1, -1) if that is unknown.
type EpochEnd struct {
	Epoch id.LeaderEpoch
	End   id.Offset
}

// Parts says whether a follower's log, which ends at offset with a record of epoch last, has parted from the leader's (KIP-595). leader is what the
// leader's log says of that epoch.
func Parts(last id.LeaderEpoch, offset id.Offset, leader EpochEnd) bool {
	return last >= 0 && (leader.Epoch < last || leader.End < offset)
}

// CutAt is where a follower cuts a log that has parted from the leader's (KIP-101, KIP-279; AbstractFetcherThread.getOffsetTruncationState).
// leader is the leader's largest epoch at most the follower's last, own what the follower's log says of that epoch, and end where it ends. A follower
// without that epoch cuts to the end of the largest below it, and the next fetch goes on from there.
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

// Before orders the ends of two logs. A log that ends in a newer epoch has everything committed before that epoch. A log that was rebuilt after all
// records had been deleted may not know its last epoch; then only the offsets count.
func (a EpochEnd) Before(b EpochEnd) bool {
	if a.Epoch == b.Epoch || a.Epoch < 0 || b.Epoch < 0 {
		return a.End < b.End
	}
	return a.Epoch < b.Epoch
}
