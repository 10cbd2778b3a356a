package limits

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/server/node/clientports"
)

// logFiles describes the logs' share of the process's open file limit.
func logFiles(l usage.Limit, openFiles int) usage.Limit {
	l.Resource, l.Title = "log_files", "Open files of active partitions"
	l.Remedy = "Each partition that was written in the last minute needs one, and the logs get a quarter of the open file limit. " +
		"Beyond that, writes wait for extra syncs and take many times as long."
	if l.NearlyFull() {
		l.Remedy += fmt.Sprintf(" Raise the open file limit from %s to at least %s (ulimit -n, or LimitNOFILE= in the systemd unit) and restart this node.",
			display.Thousands(int64(openFiles)), display.Thousands(int64(clientports.OpenFilesFor(l.Used))))
	}
	return l
}
