package memory

// Pool is one node-wide use of memory.
type Pool int

// The pools. Description says what each holds.
const (
	Requests Pool = iota
	DecodedRequests
	Responses
	FetchSessions
	ShareSessions
	LogTail
	Compaction
	ZKPartialRequests
	ZKRequests
	ZKReadAhead
	ZKResponses
	ZKWatches
	WriteCache
	ForwardedWrites
	NumPools
)

// shareUnits is the denominator of a pool's share. The shares add up to a little over half of it,
// which leaves the rest for metadata, connections, replication and garbage.
const shareUnits = 128

var pools = [NumPools]struct {
	name        string
	share, max  int64
	description string
}{
	Requests: {"requests", 12, 400 * mib,
		"Kafka requests above 64 KiB that are being received. " +
			"When full, further ones wait."},
	DecodedRequests: {"decoded_requests", 6, 256 * mib,
		"Decoded Kafka requests above 16 KiB that await a response. " +
			"When full, hosts that hold more than 1/64 of it lose the requesting connection; " +
			"the others may fill it to twice its size."},
	Responses: {"responses", 16, 128 * mib,
		"Unsent Kafka responses above 64 KiB. " +
			"When full, fetches return less, and clients that do not read are disconnected."},
	FetchSessions: {"fetch_sessions", 5, 192 * mib,
		"Incremental fetch sessions and, in up to half of it, the idle partitions of other consumers. " +
			"When full, clients send full fetch requests, and each listed partition is read."},
	ShareSessions: {"share_sessions", 1, 64 * mib,
		"Share sessions. " +
			"When full, new ones are rejected."},
	LogTail: {"log_tail", 4, 32 * mib,
		"Cache of recently appended batches and, in up to a quarter of it, of compressed batches converted for old consumers. " +
			"When full, reads go to the segment files."},
	Compaction: {"compaction", 8, 128 * mib,
		"Default of `log.cleaner.dedupe.buffer.size`. " +
			"When full, compaction takes more passes. Not in the metrics."},
	ZKPartialRequests: {"zk_partial_requests", 3, 128 * mib,
		"ZooKeeper requests that are being received. " +
			"When full, the connections with the oldest ones are closed."},
	ZKRequests: {"zk_requests", 6, 128 * mib,
		"ZooKeeper requests that await a response. " +
			"When full, the connections that have held the most for longest are closed."},
	ZKReadAhead: {"zk_read_ahead", 3, 64 * mib,
		"The part of `zk_requests` beyond each connection's own queue. " +
			"When full, reading pauses."},
	ZKResponses: {"zk_responses", 3, 64 * mib,
		"Unsent ZooKeeper responses and events. " +
			"When full, clients that do not read are disconnected."},
	ZKWatches: {"zk_watches", 6, 256 * mib,
		"ZooKeeper watches. " +
			"When full, the connection with the most is closed."},
	WriteCache: {"write_cache", 4, 512 * mib,
		"Journaled records that await their segment file. Only slow disks with many active partitions use more than 8 MiB. " +
			"When full, they go to the page cache, whose writeback delays commits."},
	ForwardedWrites: {"forwarded_writes", 2, 256 * mib,
		"Writes that a mirror forwards, until it has copied them back. " +
			"When full, further ones wait, or fail if the source is down."},
}

// String is the pool's label in metrics.
func (p Pool) String() string { return pools[p].name }

// Description says what the pool holds and what happens when it is full.
func (p Pool) Description() string { return pools[p].description }

// Size is a pool's part of the limit in bytes.
func (l Limit) Size(p Pool) int64 {
	if l <= 0 {
		return pools[p].max
	}
	return min(int64(max(l, MinLimit))/shareUnits*pools[p].share, pools[p].max)
}

// Usage is the state of one pool in bytes.
type Usage struct {
	Pool       Pool
	Used, Size int64
}
