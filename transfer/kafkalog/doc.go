// Package kafkalog moves partition logs between Kafka's log directories and barnabas's. It never
// modifies its source.
//
// Survey estimates the work. Prepare imports what it can while Kafka runs, and Finish imports the
// rest after Kafka has stopped. Align then truncates each replica to the part that matches the last
// leader. Export writes a Kafka log directory for a rollback. Rehearse reads a prepared import
// back, and PreviewRetention reports what is about to expire. Each step can be killed and repeated.
// See docs/dev/design/migration-logs.md.
//
// An import reads a source (Kafka's log directory) and writes a target, whose manifest records the
// progress. A sealed segment, meaning any but the active one, is hard-linked if it needs no
// conversion, or if Dir.LinkOld leaves the conversion to the broker. Otherwise it is copied. It
// becomes one target segment, or several if it exceeds their limits, called parts. A digest is a
// sum of batch hashes, by which replicas on different hosts are compared. Salvaging skips the
// invalid batches of a segment that the operator has named.
//
// Other terms:
//   - Entry: the unit that a segment stores. It is a batch in message format v2, and a message or a wrapper
//     (a compressed message that contains others) in v0 and v1, the old formats.
//   - Magic: the number of a message format.
//   - Position map: the file with which the broker reads a linked segment in an old format as v2 batches.
//   - Cursor: a position between two entries of a segment. It keeps the header of the earlier one, and so reveals
//     whether that is still in its place (reader.go).
//   - Growth: the bytes that records gain when they are converted to format v2.
//   - Node: the barnabas server whose logs an export reads. Export needs it stopped, except for a dry run. A
//     Following begins while it serves, and reads the logs in rounds.
//   - Meter: the helper that reports the progress of reads and limits their rate (work.go).
//   - Reserve: the disk space that imports and exports leave free for the broker.
//
// Imports and exports process replicas in parallel. Callers must not run two steps on one target at
// the same time.
package kafkalog
