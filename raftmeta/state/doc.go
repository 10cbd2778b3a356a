// Package state is the cluster's metadata state machine: brokers, topics, configurations, ZooKeeper
// sessions and znodes, groups, offsets, transactions and mirrors.
//
// State stores immutable rows in copy-on-write tables. Apply executes the commands of one Raft
// entry and returns a View, the Changes and a Result per command. Each broker epoch numbers its
// commands in a sequence, so that retries apply once. Time is the cluster clock, which leaders
// advance in each entry. A group can have Kafka-protocol members (Group) and ZooKeeper-based ones
// (ZooKeeperGroup), which claim partitions by creating owner znodes.
//
// The node that proposes a command decides on its own View, which may be outdated, so Apply checks the command
// against the current state. The controller and the group coordinator propose from the Raft leader.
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
// # Concurrency
//
// One goroutine, raftmeta's FSM, owns a State. A View is immutable and safe for concurrent use.
package state
