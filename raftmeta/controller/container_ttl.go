package controller

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// LookForUnused is the scan interval for container and TTL znodes, ZooKeeper's
// znode.container.checkIntervalMs.
const LookForUnused = time.Minute

const maxUnused = 1000 // in one command

// decideUnused deletes empty containers and expired TTL znodes. Apply rechecks the condition.
func (c *Controller) decideUnused(out []Decision, now time.Duration) []Decision {
	if now < c.lookForUnused {
		return out
	}
	c.lookForUnused = now + LookForUnused
	paths, next := c.view.UnusedZnodes(c.clock(now), c.nextUnused, maxUnused)
	c.nextUnused = next
	if next != "" {
		c.lookForUnused = now + time.Second
	}
	if len(paths) == 0 {
		return out
	}
	return append(out, c.newDecision(&statepb.Command{
		Body: &statepb.Command_RemoveUnused{RemoveUnused: &statepb.RemoveUnused{Paths: paths}},
	}, pendingCommand{broker: id.NoBroker}))
}
