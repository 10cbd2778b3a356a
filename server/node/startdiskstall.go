package node

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// This file lets a node start although a disk hangs. n.dir opens without such a log directory, unless it is the first
// of log.dirs, and n.diskGuard keeps the replicas away from it until it responds.

// logDiskStalls reports a disk that blocks the startup, until stop is called. The admin port and the disk
// watchdog need the data directories, so only the log can tell.
func logDiskStalls(ctx context.Context, fsys vfs.FS, timeout time.Duration, log *slog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for clock.Sleep(ctx, timeout) {
			if stalls := vfs.TrackerOf(fsys).DiskStalls(timeout / 2); len(stalls) > 0 {
				s := stalls[0]
				log.Error("disk is stalled during the startup; this node needs the first of log.dirs, and starts without any other",
					"operation", s.Op, "path", s.Path, "pending", s.For.Round(time.Millisecond))
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}

// holdHungDisks keeps the directories that hung at startup offline until they have opened. They then
// return like any directory after a stall.
func (n *node) holdHungDisks() {
	for _, disk := range n.dir.HungDisks() {
		release := n.diskGuard.Dir(disk.PartitionsDir()).Hold()
		go func() {
			if err := disk.Await(); err != nil {
				n.log.Error("log directory responds again but cannot be used, and stays offline until a restart",
					"dir", disk.Path, "error", err)
				return
			}
			release()
		}()
	}
}

// dirsToAdopt returns the directories in which to look for a migration. Only the first start needs all of them.
func (n *node) dirsToAdopt() []string {
	if n.dir.ClusterID() == "" {
		return n.cfg.DataDirs
	}
	return n.dir.WithoutHung(n.cfg.DataDirs)
}
