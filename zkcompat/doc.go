// Package zkcompat serves the ZooKeeper client protocol from the cluster metadata. Server handles
// connections, sessions, watches and response ordering. It reads from an immutable ztree.Tree, which it
// replaces (publishes) after each log entry, and writes through Backend, which turns writes into commands
// for the Raft log.
//
// ZooKeeper-based Kafka consumers get special treatment, which can be disabled per group (state.Gate). The
// group coordinator may delay a registration under /consumers/<group>/ids, a partition claim under owners, or an
// offset read (backend_groups.go). Members read their group's members and topics from a snapshot, the
// generation (state.ZooKeeperGroup), so that all compute the same assignment. If the coordinator assigns the
// partitions, a JVM consumer sees only itself and its own partitions instead (consumerTracker).
//
// # Invariants
//
// The server keeps ZooKeeper's guarantees as follows:
//   - Replies are in request order. Each connection has one queue, drained by one goroutine, so a
//     waiting request blocks those behind it. Pings and watch events bypass the queue.
//   - A watch event precedes any reply that shows the change. An update queues its events and
//     publishes its tree under the write lock of Server.treeMu. A reply picks its tree and its
//     position in the output under the read lock.
//   - Zxids never decrease. The reply to a write carries that write's zxid, and other replies that
//     of the published tree.
//   - Clients read their own writes. The reply to a write waits until the published tree includes
//     it.
//   - A read briefly waits for writes to its znode that this node has received but not applied, so it
//     rarely misses one that another node has acknowledged. Only sync guarantees that.
//   - Ephemeral znodes are deleted by the command that ends their session. The connection is closed
//     after that command's events.
//
// Only the Raft leader expires sessions; touches.go describes how a node keeps them alive.
//
// A comment that starts with "plant:" defines a deliberate bug for the tests; see docs/dev/TESTING.md.
//
// # Concurrency
//
// Server and Backend are safe for concurrent use. See conn for the goroutines of a connection.
// Its request queue and unsent output are bounded, and reading pauses when either is full. Durations
// that mark a point in time ("boot time") are readings of clock.Clock.Boot.
package zkcompat
