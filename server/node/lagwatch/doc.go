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
// The cost of a sample is linear in the subscriptions, assignments and fetch positions.
//
// Terms:
//   - Side: the ZooKeeper-based or the Kafka-protocol consumers of a group, with their offsets. The two count as
//     one side unless the group keeps them separate. A side is live if it has members.
//   - Position: a side's progress in one partition. A groupcoord.LagKey identifies it.
//   - Owner: the member to which a partition is assigned, or which has claimed it in ZooKeeper.
//   - Move: a fetch or a commit of a new offset.
//   - Sender: a set of connections by which a fetch, which names no group, is attributed to one (attribution.go).
//   - Begin: the offset at which a side started to read a partition in which it has no commit.
//   - Reset: a consumer's jump to a later offset after OFFSET_OUT_OF_RANGE.
//   - Skipped records: those that were deleted before the side read them, and those that a reset jumped over.
//   - Detail: a position's begin and skipped records (groupcoord.LagDetail).
//   - Timing: the age of the oldest record that a side has yet to process, and its count of skipped records.
package lagwatch
