package node

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// logStalls reports a disk that blocks the startup, until stop is called. The admin port and the disk
// watchdog need the data directories, so only the log can tell.
func logStalls(ctx context.Context, fsys vfs.FS, timeout time.Duration, log *slog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for clock.Sleep(ctx, timeout) {
			if stalls := vfs.TrackerOf(fsys).Stalled(timeout / 2); len(stalls) > 0 {
				s := stalls[0]
				log.Error("disk is stalled, and this node cannot start until it responds: repair it, or remove it from log.dirs unless it is the first",
					"operation", s.Op, "path", s.Path, "pending", s.For.Round(time.Millisecond))
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}
