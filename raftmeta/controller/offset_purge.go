package controller

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// purgeInterval is the least time between two steps of a purge.
const purgeInterval = 10 * time.Millisecond

// purge paces the removal of deleted topics' offsets.
type purge struct {
	decision uint64 // of the last step
	next     time.Duration
}

// decidePurge keeps at most one step in flight, so that other commands are applied between the steps.
func (c *Controller) decidePurge(out []Decision, now time.Duration, at func(time.Duration)) []Decision {
	if !c.view.PurgePending() {
		return out
	}
	at(now + purgeInterval)
	if _, inFlight := c.pending[c.purge.decision]; inFlight || now < c.purge.next {
		return out
	}
	step := c.newDecision(&statepb.Command{
		Body: &statepb.Command_PurgeOffsets{PurgeOffsets: &statepb.PurgeOffsets{}},
	}, pendingCommand{broker: id.NoBroker})
	c.purge = purge{decision: step.ID, next: now + purgeInterval}
	return append(out, step)
}
