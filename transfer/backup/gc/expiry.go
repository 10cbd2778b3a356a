package gc

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// thinning is the age from which only one point is kept per period of the same length.
const thinning = time.Hour

// split divides points, given oldest first, into those to keep and those to delete.
//
// A point describes the cluster until the next one is made, so its age counts from then. A complete
// point is superseded only by a complete one. Thinning spares the last points before a topic
// deletion or a new generation, and the point that marks the deletion.
func split(points []format.PointInfo, pinned []string, retention time.Duration, now time.Time) (kept, expired []format.PointInfo) {
	// The loop runs from the newest point to the oldest. next is the point that follows p, and nextComplete
	// the first later one that is not partial. A boundary is a deletion or a change of generation between p
	// and its successor.
	var next, nextComplete *format.PointInfo
	boundaryAhead := false // between this point and nextComplete
	for _, p := range slices.Backward(points) {
		successor := next
		boundary := next != nil && (next.Deletion || next.Round.Generation != p.Round.Generation)
		boundaryAhead = boundaryAhead || boundary
		if !p.Partial {
			successor, boundary = nextComplete, boundaryAhead
			nextComplete, boundaryAhead = &p, false
		}
		next = &p
		keep := successor == nil || slices.Contains(pinned, p.Key())
		if !keep && now.Sub(successor.Time()) < retention {
			lastOfPeriod := !p.Time().Truncate(thinning).Equal(successor.Time().Truncate(thinning))
			keep = now.Sub(successor.Time()) < thinning || lastOfPeriod || boundary || p.Deletion
		}
		if keep {
			kept = append(kept, p)
		} else {
			expired = append(expired, p)
		}
	}
	slices.Reverse(kept)
	slices.Reverse(expired)
	return kept, expired
}
