package replication

import (
	"cmp"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A leader normally acknowledges acks=1 before any follower has the record, and relies on the followers to fetch
// it next. Around a planned stop they may not. The rules here ensure that a replica which can be elected after
// such a stop has every acknowledged record.
//
// An electable follower has everything below the high watermark hw, even if it has not fetched from this leader.
// Its log is therefore known to reach max(f.End, hw).

// mayNotFetch reports whether replication to a follower may have ended without any failure: one of the two brokers
// is shutting down, or the follower has not been seen in this leader epoch and may have shut down earlier.
func (l *Leader) mayNotFetch(f *Follower) bool {
	return l.Stopping || f.Stopping || !f.HasFetched()
}

// A follower that cannot write stays electable, so that a brief shortage of space costs no
// availability. Its election would discard the acks=1 records written meanwhile, so those are bounded.
const (
	maxUnwritten       = 100 // offsets; later writes are acknowledged once the follower cannot be elected
	unwrittenLagFactor = 3   // times LagMax, for partitions with little traffic
)

// cannotWrite reports whether a follower has an intact log that it cannot extend.
func (f *Follower) cannotWrite() bool { return f.Leaving && !f.Unfit }

// wouldLoseTooMuch reports whether a follower that cannot write has passed one of those bounds. It
// must leave the ISR, even below the minimum, and lose its eligibility.
func (l *Leader) wouldLoseTooMuch(f *Follower, hw id.Offset) bool {
	lacking := l.AcksOneEnd - max(f.End, hw)
	tooLong := lacking > 0 && l.Lag-f.caughtUp > unwrittenLagFactor*l.LagMax
	tooMany := lacking > maxUnwritten
	return f.cannotWrite() && (tooMany || tooLong)
}

// AckLimit is the offset below which acks=1 writes may be acknowledged.
func (l *Leader) AckLimit(hw id.Offset) id.Offset {
	limit := l.End
	for b, f := range l.Followers {
		switch {
		case l.mayNotFetch(f) && l.Counts(b):
			limit = min(limit, max(f.End, hw)) // it could be elected with only what it has now
		case f.cannotWrite() && l.Counts(b):
			limit = min(limit, max(f.End, hw)+maxUnwritten) // its election may discard no more than that
		}
	}
	return limit
}

// Behind reports whether a follower can be elected although it may lack records below an offset.
func (l *Leader) Behind(b id.BrokerID, offset, hw id.Offset) bool {
	f := l.Followers[b]
	return f != nil && l.Counts(b) && max(f.End, hw) < offset
}

// missesAcks reports whether a follower lacks acks=1 records and may never fetch them. It must
// neither join the ISR nor remain eligible.
func (l *Leader) missesAcks(f *Follower, hw id.Offset) bool {
	return l.mayNotFetch(f) && max(f.End, hw) < l.AcksOneEnd
}

// Successors lists the live ISR members that can write and have the log up to an offset: longest log first, then
// in assignment order.
func (l *Leader) Successors(offset id.Offset) (brokers []id.BrokerID) {
	for _, b := range l.Replicas {
		if l.canSucceed(b, offset) {
			brokers = append(brokers, b)
		}
	}
	slices.SortStableFunc(brokers, func(a, b id.BrokerID) int {
		return cmp.Compare(l.Followers[b].End, l.Followers[a].End)
	})
	return brokers
}

func (l *Leader) canSucceed(b id.BrokerID, offset id.Offset) bool {
	f := l.Followers[b]
	switch {
	case f == nil:
		return false // it is the leader
	case !f.HasFetched() || f.End < offset:
		return false // it is not known to have the records
	case f.Leaving || !slices.Contains(l.ISR, b):
		return false // it is not in sync, or soon will not be
	}
	_, live := l.live(b)
	return live
}
