package kafkaext

import "strings"

// These are the client IDs of barnabas's tools.
const (
	// CLIID is that of the command line.
	CLIID = "barnabas-cli"
	// LagID is the one with which the command line asks for LagTag, which is costly.
	LagID = "barnabas-cli-lag"
	// ResetID is the one with which a reset finds the offsets that it must also write to ZooKeeper.
	ResetID = "barnabas-reset"
	// ConsoleID is that of the web console.
	ConsoleID = "barnabas-console"
	// VerifierID is that of `verify`, and of the comparison of a copy with its source.
	VerifierID = "barnabas-verify"
	// MigrateID is that of a migration.
	MigrateID = "barnabas-migrate"
	// MirrorPrefix begins the client ID of every mirror. The mirror's name follows.
	MirrorPrefix = "barnabas-mirror-"
)

// IsMirror reports whether a client is another cluster's mirror.
func IsMirror(clientID string) bool { return strings.HasPrefix(clientID, MirrorPrefix) }

// IsReader reports whether a client gets the tags of groups, their offsets and topic settings (mirror.go).
func IsReader(clientID string) bool {
	return IsMirror(clientID) || clientID == VerifierID || clientID == ResetID
}
