package membership

import (
	"context"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
)

// A copied data directory has the same ID as its original, and two nodes with one ID would share a
// Raft vote and a broker registration. A node whose address has changed therefore checks its
// previous address before it starts Raft.

// methodWho returns the callee's directory ID.
const methodWho = "node.who"

const whoLimit = 2 * time.Second

// CheckNotDuplicate fails if a node with this directory ID is running at the previous address.
// Otherwise it records the current address.
func (mm *Manager) CheckNotDuplicate(ctx context.Context) error {
	before, now := mm.Dir.Address, mm.Peers.Advertised()
	if before != "" && before != now {
		ctx, cancel := context.WithTimeout(ctx, whoLimit)
		defer cancel()
		if who, err := mm.Cluster.Call(ctx, cluster.ToAddr(before), methodWho, nil); err == nil && string(who) == string(mm.Dir.Directory) {
			return fmt.Errorf("the data directory %s is a copy of that of the node at %s, which is running: set log.dirs to a new directory, or stop that one first", mm.Dir.Path, before)
		}
	}
	return mm.Dir.SetAddress(now)
}
