package node

import (
	"context"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
)

// A data directory that was copied to another machine holds the same identity as the one it was copied from. Two nodes with one identity take
// each other's votes and places. So a node that comes up at another address than the last time asks there first.

// methodWho answers with the directory id of whoever it reaches.
const methodWho = "node.who"

const whoLimit = 2 * time.Second

// onlyOne returns an error if the node that this data directory belongs to is alive elsewhere.
func (n *node) checkNotDuplicate(ctx context.Context) error {
	before, now := n.dir.Address, n.advertised()
	if before != "" && before != now {
		ctx, cancel := context.WithTimeout(ctx, whoLimit)
		defer cancel()
		if who, err := n.cluster.Call(ctx, cluster.ToAddr(before), methodWho, nil); err == nil && string(who) == string(n.dir.Directory) {
			return fmt.Errorf("the data directory %s is a copy of that of the node at %s, which is running: set log.dirs to a new directory, or stop that one first", n.dir.path, before)
		}
	}
	return n.dir.setAddress(now)
}
