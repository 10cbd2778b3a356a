// Package partition manages this broker's replicas and serves produce, fetch and offset requests.
//
// A Manager keeps one replica per assigned partition and follows the applied Raft entries
// (ApplyChanges, Reset). Replication is Kafka's: followers fetch, divergence is reported in the
// fetch response (KIP-595), ISR changes are AlterPartition commands conditional on the partition epoch
// (KIP-497), and truncation uses leader epochs, never the high watermark (KIP-101, KIP-279).
//
// Invariants:
//   - With flush.on.ack (the default), only synced bytes count, on leader and followers alike.
//     Everything below the high watermark is on disk on every ISR member, and acks=all writes on at
//     least min.insync.replicas. With a smaller ISR the high watermark stops at the log end that
//     the leader inherited (KIP-966), so those records stay readable.
//   - The high watermark advances without a lease, since it only states what every electable
//     replica has. Exposing it to clients requires the leader lease (docs/dev/design/leases.md,
//     internal/cluster/lease), checked after the read. So does expanding the ISR. A new leader serves no
//     reads until its high watermark reaches the inherited log end (KIP-207), so no client sees it
//     go back.
//   - A replica leads only in a leader epoch that began under the current broker epoch and is not
//     yet in its log. It appends only after registering that epoch with the log.
//   - A reopened log is not trusted. Its replica leads only after catching up with a leader or
//     comparing logs with other replicas (internal/replica/compare.go), so one broker's disk
//     failure cannot destroy the others' data.
//   - Only a committed deletion removes data. Unknown directories are kept and reported.
//
// The Manager has the request entry points and the reconciler, and connects the packages under
// internal/, none of which refers back to it (docs/dev/design/replication.md). Run owns all goroutines;
// requests run on their caller's.
//
// Terms:
//   - Reconciler: the goroutine whose tasks open, update and delete replicas to match the metadata.
//   - View: an immutable snapshot of the metadata. A row is one partition's entry in it.
//   - Electable: in the ISR or an eligible leader replica (KIP-966).
//   - Lease: the time-limited permission to serve reads, renewed by the controller or by followers.
//   - Metadata recovery: an operator restored lost Raft state, which may be older than the logs.
//   - Set aside: move records or a directory out of the log and keep them for the operator.
//   - Mirrored partition: a read-only copy of another cluster's partition, with the same offsets.
//   - Cluster port: the listener for RPCs between nodes.
//   - Boot time: monotonic time since the machine booted, including suspension.
//   - Cluster time (LogNow): the metadata's clock, which a jump of the wall clock does not affect.
//   - Broker lease: the controller's promise not to fence this broker yet. It covers all partitions led here.
//   - Update, round, scan: the reconciler's tasks (workqueue.go).
//   - Active replicas: those that have changed recently, wait for something, or have a problem to report.
//   - Log end checkpoint: each log's durable range, stored with the metadata log to reveal lost records.
//   - Tier row (state.Tier): the offsets [Start, End) that a tiered partition has in object storage. To evict
//     is to delete local records that object storage has. A logSpan locates the records in both tiers.
//   - Growth: the bytes that conversion from an old message format adds to a partition's records.
//   - Offline, full, stalled: a log directory that has failed, is out of space, or waits for a disk that does not
//     respond.
//   - Item: one partition's part of a request.
//   - Recovery point: a backup of the cluster as of one metadata index, its barrier.
//   - Demoted: of a broker, known to be slow. It leads and stays in an ISR only where it is needed.
//   - Final fetch: a newly elected leader's request for the rest of its predecessor's log, before it begins to
//     lead. Its sources are the predecessor and then the other ISR members.
//   - Rebuild: a follower whose log cannot be truncated to match its leader's replicates into a new directory.
//   - Wrapper: a compressed message of format v0 or v1. One that a producer sent may be cached for old consumers,
//     which saves converting its batch back.
//   - Paused retention: a cluster-wide setting that stops retention and compaction. A metadata recovery sets it.
//
// Sources: kafka.cluster.Partition, kafka.server.ReplicaManager, AbstractFetcherThread.
package partition
