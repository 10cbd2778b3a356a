package main

import (
	"fmt"
	"os/exec"
	"runtime"
	"strings"
)

const pageFormat = `# Resource use under churn

%s

Three nodes and the load shared %d cores (%s/%s) for %v, at %g times the default churn rate. The build was %s.

    make bench-churn

Beside a steady producer and consumer, short-lived clients use unique client IDs, transactional IDs, groups and topics. Half of them
drop their connections instead of closing. Segments roll every 10 s, and [retention and expiry times](churn/main.go) are at most a minute.

Values are medians, for the cluster or for the nodes from lowest to highest. The heap is measured after garbage collection.
A value is level if it grew by at most %g%% plus a [fixed margin](churn/gauges.go), so a slower leak would pass.

%s
## Bounds that the run does not reach

| State | Bound |
|---|---|
| IDs and names of deleted topics | The metadata keeps the last 10,000 IDs, and brokers up to 20,000 names. They grow throughout the run, within the margins of the heap and the snapshots. |
| Console client history | Each node keeps 4,000 clients, in memory and in one of the *other files*. It prefers legacy clients, which replace the others throughout the run. |
| Console charts | One hour of samples for each existing topic and group. |
| Raft log | The run takes a snapshot after each MiB. By default, 32 MiB are retained behind a snapshot, in segments of 16 MiB. |
| Commit journal | Its two files keep the size of their busiest period, up to about 40 MiB each. |
| Share group offsets and persistent znodes | They never expire, as in Kafka and ZooKeeper. The load deletes its own. |
`

// resultsPage returns the text of bench/CHURN.md.
func resultsPage(tables string, records int64, failure error) string {
	summary := fmt.Sprintf("Resource use leveled off, and all %d acknowledged records of the steady producer were read in order.", records)
	if failure != nil {
		summary = "**The run failed:** " + strings.ReplaceAll(failure.Error(), "\n", "; ") + "."
	}
	version := "unknown"
	if out, err := exec.Command(*bin, "version").Output(); err == nil {
		version, _, _ = strings.Cut(string(out), "\n")
	}
	return fmt.Sprintf(pageFormat, summary, runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, *length, *rate, "`"+version+"`", 100*tolerance, tables)
}
