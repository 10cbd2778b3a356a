package node

import (
	"time"

	"github.com/barnabas-mq/barnabas/server/node/slowdisk"
)

func (n *node) newSlowDiskWatcher() *slowdisk.Watcher {
	return slowdisk.New(slowdisk.Deps{
		Config:  n.cfg.Failover,
		Log:     n.log,
		Clock:   n.clock,
		FS:      n.machine.FS,
		Cluster: n.cluster,
		Raft:    n.raft,
		Life:    n.life,
		Peers:   n.peers,
		Dirs: func() (writable []string) {
			for _, d := range n.health.DiskInfo() {
				if d.Full == nil && d.Lost == nil {
					writable = append(writable, d.Dir)
				}
			}
			return writable
		},
	})
}

// recordSync takes the duration of each sync of partition logs.
func (n *node) recordSync(took time.Duration) {
	n.metrics.Synced(took)
	n.activity.Flushed(took)
	n.slowDisk.Synced(took)
}
