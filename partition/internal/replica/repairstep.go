package replica

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// rangeCheck is the pure state machine by which a corrupt follower has its leader verify the records
// that it is about to truncate. repair.go drives it.
//
// Invariant: the leader could read every offset in [corruptFrom, at). The follower truncates only
// when at has reached its log end, so it never erases the last readable copy.
type rangeCheck struct {
	at          id.Offset // the next offset to ask about
	corruptFrom id.Offset // where the follower will truncate
	end         id.Offset // of the follower's log
	offer       bool      // send the follower's batches at this offset, for the leader to patch its log
}

type checkStep uint8

const (
	askNow      checkStep = iota
	askLater              // the call failed
	bothCorrupt           // ask later too: only a third replica or an operator can help
)

func (c rangeCheck) done() bool { return c.at >= c.end }

// after applies the leader's response: it could read up to verified.
func (c rangeCheck) after(verified id.Offset, err error) (rangeCheck, checkStep) {
	offered := c.offer
	c.offer = false
	switch {
	case err != nil:
		return c, askLater
	case verified > c.at:
		c.at = verified
	case !offered: // the leader is corrupt here, and this follower's batches may repair it
		c.offer = true
	case c.at < c.corruptFrom: // the truncation keeps those records
		c.at = c.corruptFrom
	default:
		return c, bothCorrupt
	}
	return c, askNow
}
