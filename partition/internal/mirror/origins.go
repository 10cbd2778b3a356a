package mirror

import (
	"cmp"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// origins tells the records that a lane has forwarded from those that a producer wrote to the source directly. The
// lane knows the offsets of its own. A write with an unknown outcome counts as direct, which only delays a promotion.
type origins struct {
	since             time.Time
	direct, forwarded time.Time // when a record of each kind was last seen; zero if none was

	explained id.Offset // all lower offsets are accounted for
	logEnd    id.Offset // at the last accounting
	own       []offsetSpan
}

// offsetSpan is the range [from, to).
type offsetSpan struct{ from, to id.Offset }

func (o *origins) noteForwarded(from, to id.Offset, now time.Time) {
	o.own, o.forwarded = append(o.own, offsetSpan{from, to}), now
}

// account explains the offsets below decided.
func (o *origins) account(decided, logEnd id.Offset, now time.Time) {
	if logEnd < o.logEnd { // after a resync
		o.explained, o.own = logEnd, nil
	}
	o.logEnd = logEnd
	slices.SortFunc(o.own, func(a, b offsetSpan) int { return cmp.Compare(a.from, b.from) })
	for {
		next := decided
		if len(o.own) > 0 {
			next = min(decided, o.own[0].from)
		}
		if o.explained < next {
			o.explained, o.direct = next, now
		}
		if len(o.own) == 0 || o.own[0].from > o.explained {
			return
		}
		o.explained, o.own = max(o.explained, o.own[0].to), o.own[1:]
	}
}
