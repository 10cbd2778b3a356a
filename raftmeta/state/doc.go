// Package state is the cluster's metadata state machine: brokers, topics, configurations, ZooKeeper
// sessions and znodes, groups, offsets, transactions and mirrors.
//
// State stores immutable rows in copy-on-write tables. Apply executes the commands of one Raft
// entry and returns a View, the Changes and a Result per command. Each broker epoch numbers its
// commands in a sequence, so that retries apply once. Time is the cluster clock, which leaders
// advance in each entry. A group can have Kafka-protocol members (Group) and ZooKeeper-based ones
// (ZooKeeperGroup), which claim partitions by creating owner znodes.
//
// Apply depends on no clock, randomness or map order, so equal indexes mean equal states on every
// node, whether replayed or restored. Any change of behavior therefore needs a feature level. An
// invalid command yields a Result with an error code. An entry that this build does not understand,
// or that breaks an invariant, panics: a node must stop rather than diverge.
//
// # Owners
//
// Every table, index and counter has one owner, which is its only writer. The file x.go declares
// xOwner with its tables, and the files x_*.go have its rows, commands and View methods:
//
//	cluster       cluster ID, feature level, controller
//	brokers       registrations, log directories
//	topics        topics, partitions, deleted topics
//	configs       dynamic configurations
//	znodes        ZooKeeper sessions, stored znodes
//	groups        members, generations, member views
//	offsets       committed offsets, progress of share groups
//	transactions  transactional IDs, producer IDs, staged offsets, markers
//	mirrors       mirrors and their checkpoints
//	backup        the backup's state, tiers, restores
//	accounts      memory use by application
//	audit         the history of administrative changes
//
// State checks a command's envelope (envelope.go): its version, sequence number, term, feature level and
// session. It passes the body to one owner (dispatch.go). That owner may read any table, through s.read.
// It changes other owners' rows only through the methods that its struct lists, so those lists bound
// what the command can write.
//
// Views share rows, so a command changes a copy of a row and puts that. A refusal is a Result with an error
// code. A helper that only checks returns one, or nil to accept. A "plant" directive defines a deliberate
// fault for the tests (docs/dev/TESTING.md), and has no effect in a normal build.
//
// # Feature levels
//
// A node applies each entry by the rules of the cluster's feature level at that entry, so it must
// reproduce what older builds did, faults included. Where a level has changed a rule, the older
// behavior is often a function in x_oldlevels.go whose name begins with oldLevel. At the newest level such
// a function does nothing and returns zero values, so a reader of today's rules can skip it. Elsewhere the
// code compares the level with a constant that names the change (levels.go).
//
// # Terms
//
// Commands and brokers:
//   - A proposer is the node that submits a command. It decides on its own View, which may be outdated.
//   - A broker epoch identifies one registration of a broker, and ends when the broker is fenced.
//   - The controller and the group coordinator run on the Raft leader.
//   - A lease is a broker's time-limited permission to act as partition leader.
//   - A multi-part command is too large for one entry, and is applied with its last part. Result.Parts is
//     unrelated: it has the results of a command's items.
//
// Znodes:
//   - A stored znode is a row of the znodes table. A rendered one, such as a topic's or an offset's, is
//     computed from another owner's row.
//   - A zxid orders the changes that ZooKeeper clients can see. It is not the Raft index. Czxid and Mzxid
//     are the zxids of a row's creation and last change.
//   - Transient znodes are container and TTL znodes.
//   - A session's attach epoch rises with each reconnection, and fences the previous connection.
//   - Judged is the version of the znode ACL that authorized a command. A Rehearsal is a dry run.
//
// Groups and offsets:
//   - Kafka-protocol members belong to a classic, consumer (KIP-848), share (KIP-932) or streams
//     (KIP-1071) group. A mixed group is a consumer group that also has ZooKeeper-based consumers.
//   - A group's ZooKeeper side is its znodes and OffsetCommit v0. Its Kafka side is its Kafka-protocol
//     members and their offsets. The sides share partitions and offsets unless they are separate
//     (configs_sides.go). To join the sides is to make them shared again.
//   - A partition's holder is the member of either kind that may be reading it (Holding).
//   - An offset's stores are the places where Kafka would keep it: ZooKeeper, __consumer_offsets or both.
//   - An outside write or commit comes from a client that is not one of the group's consumers. A late one
//     comes from a consumer that has lost the partition.
//   - Staged offsets are the pending offset commits of an open transaction.
//   - A group's positions are its committed offsets or, in a share group, its SharePartitions.
//   - A SharePartition's state epoch (Began) changes with each reset, and so fences writes based on the old row.
//   - A group's history is the list of its recent rebalances (Rebalance).
//   - A chunk is one row that holds the offsets, or the states, of several consecutive partitions.
//
// ZooKeeper-based consumers:
//   - A registration is a consumer's znode in /consumers/<group>/ids.
//   - A claim is an owner znode, in /consumers/<group>/owners. "Owner" then means the consumer, and not
//     the writer of a table. Below PlainClaimsLevel, a reservation briefly keeps an expired session's
//     partition for it.
//   - A generation is a frozen copy of registrations and topics that members are "shown" instead of
//     the live tree, so that all compute the same assignment. A placeholder is a synthetic
//     registration in it that stands in for Kafka-protocol members.
//   - A MemberView shows one consumer only itself and the partitions that the coordinator has assigned
//     to it. It is unrelated to View.
//   - A Gate is a safeguard that deviates from plain ZooKeeper, and can be disabled per group.
//   - A stored Fence is a leftover of earlier versions. No node creates or enforces one.
//   - A Dialect is the client library that wrote a znode. The JVM consumer is Kafka's own
//     ZookeeperConsumerConnector.
//
// Partitions:
//   - An eligible replica has left the ISR, but still has every committed record (KIP-966).
//   - Grace is a new partition leader's wait for its predecessor's lease to expire. An Unclean or
//     Unsure leader compares logs with other replicas, to find the longest, before it serves.
//   - A deleted topic is restorable, by an undelete, until its delay ends. A purge removes its offsets
//     over several entries.
//   - A partition's growth is the bytes that conversion from old message formats has added to its log. A
//     migrated topic's ratio scales its retention.bytes for the same reason.
//
// Copies and recovery:
//   - A mirror copies topics from another cluster until they are promoted (made writable). Its
//     checkpoint is a state of the source to which a failover can roll the copy back. A rewind
//     moves records out of the copy's log to realign it with the source.
//   - A point is a recovery point of a backup, from which a restore imports rows.
//   - A tier is the part of a partition that is in object storage (Tier).
//   - An Importer builds the first state of a cluster that is migrated from Kafka. Methods whose names
//     begin with "adopt" write its rows.
//   - Resume continues from an old state after metadata loss. Epochs and IDs then jump ("leap")
//     past any that the lost entries may have issued.
//
// One goroutine, raftmeta's FSM, owns a State. A View is immutable and safe for concurrent use.
package state
