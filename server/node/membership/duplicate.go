package membership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
)

// A copied data directory has the same ID as its original, and two nodes with one ID would share a
// Raft vote and a broker registration. A node therefore looks for its original before it starts Raft.
// If it misses it, the peers refuse the copy (internal/cluster/peer/incarnations.go).

const whoLimit = 2 * time.Second

// CheckNotDuplicate fails if another process with this directory ID responds at the previous or the
// current advertised address. Otherwise it records the current one.
func (mm *Manager) CheckNotDuplicate(ctx context.Context) error {
	now := mm.Peers.Advertised()
	for _, addr := range slices.Compact([]string{mm.Dir.Address, now}) {
		if isCopy := mm.Dir.Address != "" && mm.originalRunsAt(ctx, addr); isCopy {
			return fmt.Errorf("the data directory %s is a copy of that of the node at %s, which is running: "+
				"set log.dirs to a new directory, or stop that one first", mm.Dir.Path, addr)
		}
	}
	return mm.Dir.SetAddress(now)
}

func (mm *Manager) originalRunsAt(ctx context.Context, addr string) bool {
	if addr == mm.Cluster.Addr().String() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, whoLimit)
	defer cancel()
	peer, err := mm.Cluster.Probe(ctx, peer.ToAddr(addr)) // fails with ErrSelf if it reaches this process
	return err == nil && peer.Directory == mm.Dir.Directory
}
