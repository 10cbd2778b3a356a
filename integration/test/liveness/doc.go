// Package liveness runs the same seeded schedules of faults against barnabas and against Kafka 1.1.1
// with ZooKeeper, and compares what ZooKeeper-based consumers receive. The live comparison needs the
// compat build tag. docs/dev/LIVENESS.md has the method and the results.
package liveness
