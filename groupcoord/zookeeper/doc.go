// Package zookeeper coordinates groups of ZooKeeper-based consumers: those of Kafka 0.8.1 to 1.1,
// kafka-node, pykafka and wvanbergen/kafka. The package is deterministic: it does no I/O and reads
// no clock.
//
// Such a consumer lists the members of its group, computes its own partitions, and takes them by creating
// znodes. If two consumers read different lists, they conflict. The coordinator therefore controls what
// they read, and delays requests that would fail only because they come too early. It cannot give a
// partition two readers, because the metadata state machine (Apply, in package state) checks every command.
//
// # What consumers do
//
// A consumer is a ZooKeeper-based member of a group. It joins by creating its registration, a znode below
// /consumers/<group>/ids that names its topics or has a filter (a whitelist or blacklist). The format of a
// registration reveals its dialect: the client library that wrote it.
//
// A consumer claims a partition by creating its owner znode, and releases it by deleting that. In between,
// it owns the partition. A claim is refused (NODE_EXISTS) if another member has the partition.
//
// A JVM consumer is Kafka's own ZookeeperConsumerConnector. A stream is one of a consumer's threads. The writer
// of a registration is the client that last wrote it, whose ACLs limit the topics that the member sees.
//
// # What they read
//
// The live tree is the znodes as they are. A generation (state.ZooKeeperGroup, "row" in the code) is a
// numbered, frozen copy of the registrations and topics, which consumers read instead. It is:
//
//	wanted     as computed from the live tree (membership.go)
//	published  once it is in the metadata; each consumer then gets one watch event (publish.go)
//	complete   once every partition is claimed, or nobody will claim the rest (complete.go)
//	withdrawn  if it only records that consumers read the live tree again
//
// In the shared view, all consumers read the same generation and run their own assignor. A group of JVM
// consumers can instead be coordinated (mode.go). Each member then reads a member view, which has only
// itself and its partitions, and so claims exactly those. Its target is the set of partitions that the
// coordinator wants it to have (targets.go), and its member view converges on that (reconciler.go). The field View is
// unrelated: it is the current snapshot of the metadata. A fallback returns a group to the shared view,
// because a member's rebalance listener fails in its member view (fallback.go).
//
// A newcomer is a registered consumer that the published generation lacks, or has with another subscription.
// A generation is disputed if two members computed the same partition from it, so their assignors disagree.
//
// A mixed group also has Kafka-protocol members (Others), which use JoinGroup or ConsumerGroupHeartbeat.
// In the shared view, its generations include placeholders: fake consumers whose partitions go to those
// members. While one of them is slow to release, an interim generation lets the consumers read everything
// else (interim.go). A member of either kind holds a partition while it is assigned that, or has yet to
// acknowledge its revocation.
//
// # What they wait for
//
// A request is parked while its response is deferred (parked.go): a registration until its generation is
// published (joins.go), a claim until the partition is free (claims.go), and an offset read until the
// previous owner has committed (offsets.go). When the wait reaches its limit (limits.go), the client gets
// ZooKeeper's response. Requests of unknown dialects are not parked. Each kind of wait is a gate
// (state.Gate), which can be disabled per group. The design pages and the group's history, which is the stored
// list of its recent rebalances, call it a hold. A handover is a partition's move from one member to the next.
//
// # Structure
//
// Groups is the entry point, and is not safe for concurrent use. It routes each event to a group, and then
// gives that group an evaluation: one pass that decides whatever can be decided now. A put is a proposal to the
// metadata log that the coordinator makes by itself, as opposed to a client's command that it passes on.
// A proposal has settled when its result is known. All state here lasts for one Raft term, and nodes repeat
// their requests at a new coordinator. Times are durations on the coordinator's clock, whose reading is the
// field Now, and core.Never marks one that is not set. Methods named turn... are the steps of an evaluation.
//
// A znode's Czxid orders its creation relative to a generation's Zxid, so a claim with a greater Czxid was
// made after that publication. "head" is the group's row for its Kafka-protocol members (state.Group). An
// offset is staged while an open transaction is about to commit it. If a group's sides are separate
// (View.SidesSeparate), its znodes are independent of its Kafka-protocol members, and the wanted generation
// is empty. A feature level is the cluster-wide version of the metadata's rules, like Kafka's metadata.version.
//
// A group's state is divided among components. Only a component's methods write its fields, each points
// only to those above it in this list, and none refers back to Groups (owners_test.go):
//
//	schedule       the next evaluation, and the put in flight            schedule.go
//	membership     the live registrations and their topics         membership.go
//	generation     the published generation and its claims         complete.go
//	mode           who assigns, and with which assignor            mode.go
//	failures       the members that may have given up              failed.go
//	requests       the parked requests                             parked.go
//	batch          the changes that await publication              changes.go
//	member views          the members' progress toward their targets      reconciler.go
//	newPartitions  the partitions that need a start offset         newpartitions.go
package zookeeper
