package coordinator

import (
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// aclBatchDelay is how long ACL changes are batched. Tools write many in a row, and each batch
// rechecks every group with a pattern.
const aclBatchDelay = 5 * time.Second

// aclFirstDelay replaces it for the first changes after a pause, such as the ACLs of a new topic.
const aclFirstDelay = 500 * time.Millisecond

// aclWatch schedules rechecks of the topics that members with patterns are authorized to see.
type aclWatch struct {
	seen      id.Index      // latest ACL version observed
	at        time.Duration // of the next recheck
	notBefore time.Duration // aclBatchDelay after the last one
}

// noteACLChange schedules a recheck if the ACLs have changed.
func (c *Coordinator) noteACLChange() {
	if c.Config.Sees == nil {
		return
	}
	if lists := c.View.ACLs(); lists != c.acls.seen {
		c.acls.seen = lists
		c.acls.at = c.At(min(c.acls.at, max(c.Now+aclFirstDelay, c.acls.notBefore)))
	}
}

// applyACLChanges, when due, reassigns groups whose members' visible topics changed. It covers groups of
// ZooKeeper-based consumers, mixed groups (mixed.evaluatedPlans) and consumer groups, in that order. A group with a
// put in flight causes another recheck.
func (c *Coordinator) applyACLChanges() {
	if c.Now < c.acls.at {
		return
	}
	c.acls.at, c.acls.notBefore = core.Never, c.Now+aclBatchDelay
	c.zookeeper.Reconsider()
	for _, name := range slices.Sorted(maps.Keys(c.mixed.evaluatedPlans)) {
		c.mixed.evaluate(name)
	}
	for _, name := range c.possibleReaders(anyACL) {
		g := c.Get(name)
		if c.Busy(g) {
			c.acls.at = c.Now + aclBatchDelay
			continue
		}
		c.consumer.ACLsChanged(g)
		c.step(g)
		c.scheduleDeadlines(g)
	}
}
