// Package faultinject injects disk, clock and network faults into a broker without root privileges. It
// is active only if cmd/barnabas is built with the tag chaos. A goroutine then polls the control file
// named by BARNABAS_STRIKE and publishes its contents atomically.
//
// The file has one key=value per line, and an empty file clears all faults:
//   - disk=full fails writes that need more space.
//   - disk=broken fails all writes and syncs.
//   - disk=slow adds 300 ms to each file sync, and sync=2s adds the given time.
//   - disk=hung blocks all operations until cleared. hung-reads, hung-writes and hung-syncs block
//     one kind.
//   - dir=/data/2 limits the disk faults to that directory.
//   - clock=1h skews the wall clock.
//   - reject=host:port,... refuses connections to those nodes.
//
// The journal of vfs.WithNameJournal is kept next to the control file. To simulate a power loss,
// kill the process and pass the journal to vfs.LoseNames.
package faultinject
