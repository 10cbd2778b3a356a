// Package state is the cluster's metadata state machine: brokers, topics, configurations, ZooKeeper
// sessions and znodes, groups, offsets, transactions and mirrors.
//
// State stores immutable rows in copy-on-write tables. Apply executes the commands of one Raft
// entry and returns a View, the Changes and a Result per command. Each broker epoch numbers its
// commands in a sequence, so that retries apply once. Time is the cluster clock, which leaders
// advance in each entry. A group can have Kafka-protocol members (Group) and ZooKeeper-based ones
// (Legacy), which claim partitions by creating owner znodes.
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
//
// State checks a command's envelope (envelope.go) and passes the body to one owner (dispatch.go).
// That owner may read any table. It changes other owners' rows only through the methods that its
// struct lists, so those lists bound what the command can write.
//
// # Terms
//
// Terms for ZooKeeper-based consumers:
//   - A generation is a frozen copy of registrations and topics that members are "shown" instead of
//     the live tree, so that all compute the same assignment. A placeholder is a synthetic
//     registration in it that stands in for Kafka-protocol members.
//   - A claim is an owner znode. Below feature.PlainClaims, a reservation briefly keeps an expired
//     session's partition for it.
//   - A Gate is a safeguard that deviates from plain ZooKeeper, and can be disabled per group.
//   - A stored Fence is a leftover of earlier versions. No node creates or enforces one.
//   - A Dialect is the client library that wrote a znode.
//
// Other terms:
//   - A session's attach epoch rises with each reconnection, and fences the previous connection.
//   - Judged is the version of the znode ACL that authorized a command. A Rehearsal is a dry run.
//     Transient znodes are container and TTL znodes.
//   - Grace is a new partition leader's wait for its predecessor's lease to expire. An Unclean or
//     Unsure leader compares logs with other replicas, to find the longest, before it serves.
//   - Staged offsets are the pending offset commits of an open transaction.
//   - A mirror copies topics from another cluster until they are promoted (made writable). Its
//     checkpoint is a state of the source to which a failover can roll the copy back. A rewind
//     moves records out of the copy's log to realign it with the source.
//   - Resume continues from an old state after metadata loss. Epochs and IDs then jump ("leap")
//     past any that the lost entries may have issued.
//
// One goroutine, raftmeta's FSM, owns a State. A View is immutable and safe for concurrent use.
package state
