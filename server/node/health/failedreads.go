package health

import (
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// failedReadInterval limits the log lines, because consumers may ask for an unreadable block again and again.
const failedReadInterval = time.Minute

// failedReads logs the read errors of the node's disks, whichever component had them.
type failedReads struct {
	quietUntil time.Duration // Boot time
}

func (r *failedReads) log(logger *slog.Logger, disks *vfs.Tracker, now time.Duration) {
	if now < r.quietUntil {
		return
	}
	read := disks.TakeFailedRead()
	if read == nil {
		return
	}
	r.quietUntil = now + failedReadInterval
	logger.Error("disk read failed; check the disk, and replace it if this recurs", "position", read.Position, "error", read.Err)
}
