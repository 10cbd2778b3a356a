// Package lagwatch samples the groups that read a broker's partitions, and supplies what only partition leaders know
// about them (docs/dev/design/groups.md). It only observes, and keeps everything in memory.
//
// The Service takes one sample every 5 s (sample.go), and serves the results to the other nodes. Two parts compare the
// samples. They do no I/O and read no clock:
//
//   - The tracker notes where a group without a commit began, when each record arrived (arrivals.go), and which
//     records were deleted before a group read them (losses.go). The arrivals also date the records without
//     timestamps in a lookup by time.
//   - The detector decides which partitions of a group with members are stalled (stalls.go, verdict.go). The console,
//     the doctor, the metric and `group explain` all show its verdict. It also keeps the history from which package
//     lag computes rates (history.go).
//
// A position is a group's progress in one partition (groupcoord.LagKey). A group whose ZooKeeper side and Kafka side
// are separate has a position for each.
//
// The cost of a sample is linear in the subscriptions, assignments and fetch positions.
package lagwatch
