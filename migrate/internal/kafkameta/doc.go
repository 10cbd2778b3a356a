// Package kafkameta converts metadata between a Kafka cluster with ZooKeeper and barnabas's state.
//
// Package zkmeta parses the znodes into a Cluster. ReadShare reads one broker's part of the internal
// topics (a Share, which is unrelated to share groups). Build makes the initial metadata state from
// both, and PlanRollback is the reverse. Only ReadShare and the functions that take ZooKeeper's
// servers do I/O, and equal input gives equal output.
//
// Adoption is the move from Kafka to barnabas, and rollback the move back. A partition's
// authoritative log is the one that the other replicas must match, normally its last leader's.
// Problems are reported as Findings: blockers, which stop the migration, and warnings.
package kafkameta
