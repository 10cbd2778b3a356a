package node

import (
	"context"
	"time"
)

// initAfterHeartbeats is how many heartbeat timeouts an empty node waits before it initializes a cluster. If the node is a member
// that lost its data, a Raft leader or candidate dials its address within that time.
const initAfterHeartbeats = 3

// autoInit implements Config.Init. When it declines, Unready reports why.
func (n *node) autoInit(ctx context.Context) error {
	if n.cfg.Init && len(n.raft.Members()) > 1 {
		n.log.Warn("--init would create a second cluster if this node lost its data while the others are down: set barnabas.join to their addresses")
	}
	if !n.cfg.Init || n.member || len(n.raft.Members()) > 0 {
		return nil
	}
	wait := initAfterHeartbeats * n.cfg.Failover.HeartbeatTimeout
	n.log.Info("initializing a new cluster unless an existing one contacts this node", "wait", wait)
	select {
	case <-ctx.Done():
		return nil
	case <-time.After(wait):
	}
	if len(n.raft.Members()) > 0 { // `cluster init` came first
		return nil
	}
	n.autoInitialized.Store(true)
	clusterID, err := n.InitCluster(ctx, "", "")
	if err != nil {
		n.log.Error("--init: no cluster was initialized", "error", err)
		return nil
	}
	n.log.Info("initialized a new cluster", "cluster", clusterID)
	return nil
}
