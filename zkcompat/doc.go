// Package zkcompat serves the ZooKeeper client protocol from the cluster metadata. Server handles
// connections, sessions, watches and response ordering. It reads from an immutable Tree, which
// package ztree renders, and writes through a Backend. Backend turns writes into commands for
// the Raft log.
//
// ZooKeeper-based Kafka consumers get special treatment. The group coordinator may hold (delay) a
// registration under /consumers/<group>/ids, a partition claim under owners, or an offset read.
// Members see their group's last published generation instead of the live tree. Each such
// intervention is called a gate (state.Gate, unrelated to the lock Server.gate).
//
// A generation (state.ZooKeeperGroup) is a snapshot of a group's members and topics, so that all members
// compute the same assignment. The published tree is unrelated: it is the Tree that this server
// currently reads from. A transaction is a multi request, and its parts are its operations.
//
// A member view (jvmconsumer.MemberView) replaces the generation's shared view for a JVM consumer whose partitions
// the coordinator assigns: the consumer sees only itself and those partitions. A dialect is the client
// library that wrote a registration. A chroot (Config.Chroots) is an alias of the root, and is cut from a
// client's path to find the znode.
//
// Kafka's znodes are those of its ZooKeeper layout, such as /brokers, /config and /consumers. A stored znode is a
// record in the metadata, and a rendered one is computed from other metadata, such as a topic. To plan a write is
// to translate it into a metadata command (ztree.Plan). A session is attached to one connection at a time, and
// its attach epoch rises with each reconnection.
//
// Two kinds of ACL apply: each znode's own ZooKeeper ACL and, with an authorizer, Kafka's ACLs on
// the paths of topics, groups and configurations.
//
// # Invariants
//
// The server keeps ZooKeeper's guarantees as follows:
//   - Replies are in request order. Each connection has one queue, drained by one goroutine, so a
//     waiting request blocks those behind it. Pings and watch events bypass the queue.
//   - A watch event precedes any reply that shows the change. An update queues its events and
//     publishes its tree under the write lock of Server.gate. A reply picks its tree and its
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
// Only the Raft leader expires sessions. Each node reports its active sessions to the leader
// (TouchReport), and stops responding to clients while those reports go unacknowledged. A session's
// lease (lease.Session) is the time before which the leader cannot expire it. Each acknowledged report of the
// session extends that, and a ping gets its reply only if the lease lasts until the next ping.
//
// A comment that starts with "plant:" defines a deliberate bug for the tests; see docs/dev/TESTING.md.
//
// # Concurrency
//
// Server and Backend are safe for concurrent use. See conn for the goroutines of a connection.
// Its request queue and unsent output are bounded, and reading pauses when either is full. "Boot
// time" means a reading of the monotonic clock.Clock.Boot.
package zkcompat
