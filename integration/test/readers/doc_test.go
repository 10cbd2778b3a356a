// Package readers tests that consumers can read each kind of log: compacted, transactional, trimmed, migrated, tiered,
// mirrored, restored and repaired. CI checks the Fetch protocol, and the release check runs every tested client.
package readers
