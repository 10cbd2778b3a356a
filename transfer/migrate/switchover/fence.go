package switchover

import "path/filepath"

// Fence returns the directory that keeps Kafka from using a log directory from barnabas's first request
// until a rollback. Kafka refuses to start with it, because it is not named like a partition. While
// a switch can still abort, the interlock of its Gate keeps Kafka from starting instead.
func Fence(logDir string) string { return filepath.Join(logDir, "barnabas_has_replaced_kafka") }

// RaiseFence durably creates the Fence. No Kafka may be serving from the directory.
func RaiseFence(logDir string) error {
	if exists(Fence(logDir)) {
		return nil
	}
	return createMarker(Fence(logDir))
}
