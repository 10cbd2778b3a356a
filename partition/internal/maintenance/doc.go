// Package maintenance runs the background work on logs: retention, compaction and scrubbing (Jobs),
// moves between directories (Mover, DirReporter), deletion (Deleter), restores from a backup (Downloads) and the
// limit on producer state (ProducerBudget).
//
// Retention and compaction touch only records below the high watermark, and logs unknown to the
// metadata are kept. While TopicConfig.Paused is set, they wait for the operator, and so does the expiry of deleted
// topics. Each job has its own goroutine. Logs are closed and discarded only by the reconciler of package partition.
package maintenance
