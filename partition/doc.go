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
//     replica has: the ISR and the eligible leader replicas. Exposing it to clients requires the leader
//     lease (docs/dev/design/leases.md, internal/cluster/lease), checked after the read. So does expanding
//     the ISR. A new leader serves no reads until its high watermark reaches the inherited log end
//     (KIP-207), so no client sees it go back.
//   - A replica leads only in a leader epoch that began under the current broker epoch and is not
//     yet in its log. It appends only after registering that epoch with the log.
//   - A reopened log is not trusted. Its replica leads only after catching up with a leader or
//     comparing logs with other replicas (internal/replica/compare.go), so one broker's disk
//     failure cannot destroy the others' data.
//   - Only a committed deletion removes data. Unknown directories are kept and reported.
//
// The Manager has the request entry points and the reconciler (reconcile.go), which opens, updates and
// deletes replicas to match their rows (state.Partition) in the metadata. It connects the packages under
// internal/, none of which refers back to it (docs/dev/design/replication.md). Run owns all goroutines;
// requests run on their caller's.
//
// Sources: kafka.cluster.Partition, kafka.server.ReplicaManager, AbstractFetcherThread.
package partition
