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
// conversion, or if Dir.LinkOld leaves the conversion to the broker, which then reads it as v2
// batches through a position map file. Otherwise it is copied. It
// becomes one target segment, or several if it exceeds their limits, called parts. A digest is a
// sum of batch hashes, by which replicas on different hosts are compared. Salvaging skips the
// invalid batches of a segment that the operator has named.
//
// An export reads the logs of a stopped barnabas node. Only a dry run and a Following read those of one that serves.
//
// Imports and exports process replicas in parallel. Callers must not run two steps on one target at
// the same time.
package kafkalog
