package coordinator

import (
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
)

// aclBatchDelay is how long ACL changes are batched. Tools write many in a row, and each batch
// rechecks every group with a pattern.
const aclBatchDelay = 5 * time.Second

// aclWatch schedules rechecks of the topics that members with patterns are authorized to see.
type aclWatch struct {
	seen    id.Index // latest ACL version observed
	applied id.Index // ACL version of the last recheck
	at      time.Duration
}

// noteACLChange schedules a recheck if the ACLs have changed.
func (c *Coordinator) noteACLChange() {
	if c.Config.Sees == nil {
		return
	}
	if lists := c.View.ACLs(); lists != c.acls.seen {
		c.acls.seen = lists
		c.acls.at = c.At(min(c.acls.at, c.Now+aclBatchDelay))
	}
}

// applyACLChanges, when due, reassigns groups whose members' visible topics changed.
func (c *Coordinator) applyACLChanges() {
	if c.Now < c.acls.at {
		return
	}
	c.acls.at, c.acls.applied = core.Never, c.acls.seen
	c.zookeeper.Reconsider()
	for _, name := range slices.Sorted(maps.Keys(c.mixed.counted)) {
		c.mixed.turn(name)
	}
	for _, name := range c.possibleReaders() {
		g := c.Get(name)
		if c.Busy(g) {
			c.acls.at = c.Now + aclBatchDelay
			continue
		}
		c.consumer.RightsMoved(g)
		c.step(g)
		c.scheduleDeadlines(g)
	}
}
