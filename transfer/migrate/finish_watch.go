package migrate

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// This file is what a running node does about the old system's files while they await Finish.

// CanRollBack reports whether Finish has yet to run on this host.
func (n *Node) CanRollBack() bool { return exists(n.site.file(stampFile)) }

// RollbackKeepsSessions reports whether a rollback could still give this node's sessions to ZooKeeper.
func (n *Node) RollbackKeepsSessions() bool { return n.keepsSessions && n.CanRollBack() }

// removeAbandonedExport leaves the export of a running rollback alone. Finish tries again.
func (s *Site) removeAbandonedExport() {
	var held locks
	defer held.release()
	if !slices.ContainsFunc(s.onAllDisks(exportDir, stagedFile), exists) {
		return
	}
	err := held.take(s.file(lockFile), errCommandRunning)
	if err == nil {
		_ = s.removeExport()
	}
}

// WatchOldFiles reports the disk space that Finish would free, and "" once it has run. Before that,
// it retries a start guard that the start could not set.
func (n *Node) WatchOldFiles(ctx context.Context, report func(notice string)) {
	const measureInterval = 5 * time.Minute
	defer report("")
	n.site.removeAbandonedExport()
	for err := n.site.setStartGuards(); err != nil && ctx.Err() == nil; err = n.site.setStartGuards() {
		report(fmt.Sprintf("Kafka could start with outdated files when this node stops, "+
			"because its start guard cannot be created (%v). Free space on that disk or correct its permissions.",
			err))
		clock.Sleep(ctx, time.Minute)
	}
	var measured time.Time
	for n.CanRollBack() {
		if time.Since(measured) > measureInterval {
			paths, _, _ := n.site.oldFiles() // a failed disk is reported elsewhere
			usage := measure(paths)
			report(fmt.Sprintf("%s's old files hold %s, and %s more that retention cannot free. "+
				"Once no rollback is needed, run `barnabas migrate finish` on this host.",
				n.site.oldSystem(), FormatBytes(usage.ExclusiveBytes), FormatBytes(usage.Bytes-usage.ExclusiveBytes)))
			measured = time.Now()
		}
		if !clock.Sleep(ctx, time.Second) {
			return
		}
	}
}
