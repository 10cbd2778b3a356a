// Package kafkalog moves partition logs between Kafka's log directories and barnabas's. It never
// modifies its source.
//
// Survey estimates the work. Prepare imports what it can while Kafka runs, and Finish imports the
// rest after Kafka has stopped. Align then truncates each replica to the part that matches the last
// leader. Export writes a Kafka log directory for a rollback. Rehearse reads a prepared import
// back, and PreviewRetention reports what is about to expire. Each step can be killed and repeated.
// See docs/design/migration-logs.md.
package kafkalog
