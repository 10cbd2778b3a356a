package main

// gauge is a resource that must level off.
type gauge struct {
	name string
	line string  // the start of its line in the metrics or the heap profile; empty if it is computed
	unit float64 // the divisor of raw values; 0 means 1
	// slack is the growth, beyond the relative tolerance, that jobs in flight and periodic cleanups
	// explain. For counts it is far below the 150 jobs that the rarest kind runs in ten minutes.
	slack float64
	// limit is set for a high-water mark, which may grow up to it at any time.
	limit float64
}

// Names of the computed gauges.
const (
	metricSeries     = "metric series"
	groupCount       = "groups"
	transactionalIDs = "transactional IDs"
	fileCount        = "files and directories"
	steadyLogs       = "steady topic KiB"
	compactedLogs    = "compacted topics KiB"
	otherFiles       = "other files KiB"
	raftLog          = "Raft log KiB"
	raftSnapshots    = "Raft snapshots KiB"
	journal          = "commit journal KiB"
)

var gauges = []gauge{
	{name: "live heap KiB", line: "# HeapAlloc = ", unit: kib, slack: 256},
	{name: "heap objects", line: "# HeapObjects = ", slack: 1000},
	{name: "goroutines", line: "go_goroutines ", slack: 20},
	{name: "descriptors", line: "process_open_fds ", slack: 15},
	{name: metricSeries, slack: 20},
	{name: "metadata KiB", line: "barnabas_metadata_bytes ", unit: kib, slack: 8},
	{name: "producer state KiB", line: `barnabas_limit_used{resource="producer_state"} `, unit: kib, slack: 16},
	{name: groupCount, slack: 10},
	{name: transactionalIDs, slack: 20},
	{name: "replicas", line: "barnabas_replicas ", slack: 6},
	{name: "znodes", line: "barnabas_zk_znodes ", slack: 30},
	{name: "ZooKeeper sessions", line: "barnabas_zk_sessions ", slack: 10},
	{name: "watches", line: "barnabas_zk_watches ", slack: 10},
	{name: fileCount, slack: 30},
	{name: steadyLogs, unit: kib, slack: 1024},
	{name: compactedLogs, unit: kib, slack: 16},
	{name: otherFiles, unit: kib, slack: 128},
	{name: raftLog, unit: kib},
	{name: raftSnapshots, unit: kib, slack: 16},
	{name: journal, unit: kib, limit: 2 * 40 * 1024},
}
