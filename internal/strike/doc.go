// Package strike lets faults of the disk and the clock happen inside the broker, without root. It does nothing but in a build with the tag chaos:
// there the process obeys the file that the environment variable BARNABAS_STRIKE names.
//
// The file has one `key=value` a line. disk=full has every write fail that needs room, disk=broken every write and sync; disk=slow lets
// each sync take 300 ms, and sync=2s that long. disk=hung blocks every operation until the order is withdrawn; hung-reads, hung-writes and
// hung-syncs block one kind. clock=1h is how far the wall clock is wrong. reject=host:port,... refuses connections to those nodes.
// An empty file ends all.
//
// Beside the file lies the journal of vfs.WithNameJournal. Who has killed the process calls vfs.LoseNames with it.
package strike
