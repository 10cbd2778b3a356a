package switchover

import "path/filepath"

// StartGuard returns the directory that keeps Kafka from using a log directory from barnabas's first request
// until a rollback. Kafka refuses to start with it, because it is not named like a partition. While
// a switch can still abort, the interlock (ControlFiles) keeps Kafka from starting instead.
func StartGuard(logDir string) string { return filepath.Join(logDir, "barnabas_has_replaced_kafka") }

// SetStartGuard durably creates the StartGuard. No Kafka may be serving from the directory.
func SetStartGuard(logDir string) error {
	if exists(StartGuard(logDir)) {
		return nil
	}
	return createMarker(StartGuard(logDir))
}
