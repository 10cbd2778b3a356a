// Package log stores one partition's segments, indexes, leader epochs and producer state on a
// vfs.FS. Open recovers a Log; Closing and DescriptionStore speed up restarts; Importer adopts Kafka's segments;
// Move copies a log to another disk.
//
// # Files
//
// NNN.log, NNN.index, NNN.timeindex, NNN.txnindex, leader-epoch-checkpoint and partition.metadata
// are byte-compatible with Apache Kafka 1.1 to 4.x. barnabas.checkpoint holds the log start offset,
// recovery point and clean-close flag. NNN.producers holds producer state and open transactions at
// offset NNN, with five batches per producer where Kafka's .snapshot has one. NNN.posmap marks a
// segment in an old message format, which is converted when it is read (mapped.go).
//
// A batch's CRC covers neither its base offset nor its leader epoch, and the offset and time indexes have no
// checksum. Many checks in this package therefore confirm such a value by a neighbouring batch.
//
// # Durability
//
// A batch is durable once Sync has returned an offset past it. A sealed segment is durable before
// the next one exists, and its indexes before the recovery point passes it. Directory entries are
// synced before their files' data counts as durable. After a failed sync the log rejects writes
// with ErrFailed, and the next Open rewrites what lies beyond Config.DurableTo (see vfs.Rewrite).
//
// # Concurrency
//
// The writer lock serializes appends, truncation and Close. Readers use an immutable version of the log, and block
// only while files are being replaced (segmentset.go). Sync runs concurrently with appends. A Log has no timer or
// clock: callers pass the time in milliseconds. Only Config.BackgroundRolls starts goroutines.
//
// # Planted bugs
//
// A comment that begins with "plant:" defines a deliberate bug, which shows that the tests can find it. Only a
// build with PLANT set compiles it (docs/dev/TESTING.md).
package log
