package coordinator

import (
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
)

// rightsPause is how long changes of access control lists are gathered: a tool writes many in a row, and each group has to be looked at.
const aclBatchDelay = 5 * time.Second

// rights is when the coordinator looks what members with expressions may see.
type aclWatch struct {
	seen    id.Index // that were looked at, or will be
	applied id.Index // that were
	at      time.Duration
}

// noteRights sees whether the lists have changed.
func (c *Coordinator) noteACLChange() {
	if c.Config.Sees == nil {
		return
	}
	if lists := c.View.ACLs(); lists != c.acls.seen {
		c.acls.seen = lists
		c.acls.at = c.At(min(c.acls.at, c.Now+aclBatchDelay))
	}
}

// lookAtRights has groups assigned anew whose members may see other topics than before.
func (c *Coordinator) applyACLChanges() {
	if c.Now < c.acls.at {
		return
	}
	c.acls.at, c.acls.applied = core.Never, c.acls.seen
	for _, name := range slices.Sorted(maps.Keys(c.mixed.groups)) {
		c.mixed.turn(name)
	}
	for _, name := range c.Names() {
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
