// Package zookeeper coordinates groups of ZooKeeper-based consumers: those of Kafka 0.8.1 to 1.1,
// kafka-node, pykafka and wvanbergen/kafka. The package is deterministic: it does no I/O and reads
// no clock.
//
// Such a consumer registers by creating a znode below /consumers/<group>/ids. It lists the registrations,
// computes its own partitions, and claims each by creating an owner znode. If two consumers read different
// lists, they conflict. The coordinator therefore has them read a numbered, frozen copy of the registrations
// and topics (generation), and delays requests that would fail only because they come too early (requests).
// It can also assign the partitions itself, by showing each consumer only its own (mode). It cannot give a
// partition two readers, because the metadata state machine (package state) checks every command.
//
// Groups is the entry point. It routes each event to a group, and then evaluates that group (group.advance).
// A group's state is divided among components. Only a component's methods write its fields, each points
// only to those above it in this list, and none refers back to Groups (owners_test.go):
//
//	schedule       the next evaluation, and the proposal in flight   schedule.go
//	membership     the current registrations and their topics        membership.go
//	generation     the published generation and its claims           generation.go
//	mode           who assigns, and with which assignor              mode.go
//	failures       the members that may have given up                failed.go
//	requests       the requests whose responses are deferred         parked.go
//	batch          the changes that await publication                changes.go
//	reconciler     the members' progress toward their targets        reconciler.go
//	newPartitions  the partitions that need a start offset           newpartitions.go
package zookeeper
