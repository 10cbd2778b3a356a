package coordinator

import (
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
)

// rightsPause is how long changes of access control lists are gathered: a tool writes many in a row, and each group has to be looked at.
const rightsPause = 5 * time.Second

// rights is when the coordinator looks what members with expressions may see.
type rights struct {
	lists    id.Index // that were looked at, or will be
	followed id.Index // that were
	at       time.Duration
}

// noteRights sees whether the lists have changed.
func (c *Coordinator) noteRights() {
	if c.Config.Sees == nil {
		return
	}
	if lists := c.View.ACLs(); lists != c.rights.lists {
		c.rights.lists = lists
		c.rights.at = c.At(min(c.rights.at, c.Now+rightsPause))
	}
}

// lookAtRights has groups assigned anew whose members may see other topics than before.
func (c *Coordinator) lookAtRights() {
	if c.Now < c.rights.at {
		return
	}
	c.rights.at, c.rights.followed = core.Never, c.rights.lists
	for _, name := range slices.Sorted(maps.Keys(c.sharing.groups)) {
		c.sharing.turn(name)
	}
	for _, name := range c.Names() {
		g := c.Get(name)
		if c.Busy(g) {
			c.rights.at = c.Now + rightsPause
			continue
		}
		c.consumer.RightsMoved(g)
		c.step(g)
		c.markAll(g)
	}
}
