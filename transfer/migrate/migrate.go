// Package migrate adopts a cluster of Kafka and ZooKeeper in place, and returns it to Kafka. It is
// the entry point for the command line (Host, Site) and for a running broker (Node). Under
// internal/, adoption orders the steps, kafkalog converts logs, kafkameta converts metadata,
// switchover replaces the running processes, and original reads Kafka's data independently for
// verification. See docs/dev/design/migration.md.
package migrate

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate/adoption"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

type (
	// Host is one Kafka broker or ZooKeeper server. Its methods are the steps of a migration.
	Host = adoption.Host
	// Site is a host's directories and the state of its migration.
	Site = adoption.Site
	// Node completes the adoption when the broker first starts.
	Node = adoption.Node
	// Metadata is a running node's access to the cluster's metadata.
	Metadata = adoption.Metadata
	// Options are the operator's choices for all steps.
	Options = adoption.Options
	// Rehearsal configures Host.Rehearse.
	Rehearsal = adoption.Rehearsal
	// SwitchOptions configures Host.Switch.
	SwitchOptions = adoption.SwitchOptions
	// VerifyOptions configures Host.Verify.
	VerifyOptions = adoption.VerifyOptions
)

// DefaultUnit is the systemd unit that the packages install.
const DefaultUnit = adoption.DefaultUnit

// TrialVariable is set in the environment of a server that must exit once it has read the configuration
// that it will have after the adoption. Host.Switch uses it to prove that the node can be launched.
const TrialVariable = switchover.TrialVariable

// Locate finds the directories of a server.properties or zoo.cfg, whose values get returns.
func Locate(get func(key string) string) (*Site, error) { return adoption.Locate(get) }

// OpenNode returns nil unless dataDirs, which the caller has locked, were adopted.
func OpenNode(dataDirs []string, port *peer.Cluster) (*Node, error) {
	return adoption.OpenNode(dataDirs, port)
}

// RunSwitchAgent runs the background process that Host.Switch starts with this directory.
func RunSwitchAgent(ctx context.Context, dir string) error { return adoption.RunSwitchAgent(ctx, dir) }

// RunLauncher must be the first call of a program that runs Host.Switch, which starts servers through a
// copy of that program. If this process is such a copy, the caller must exit with the status.
func RunLauncher() (status int, isLauncher bool) { return process.RunLauncher() }

// Switching reports whether a switch in progress holds the client ports of the node in dataDirs.
func Switching(dataDirs []string) bool { return adoption.Switching(dataDirs) }

// ParseRelease parses a Kafka version for Options.Release.
func ParseRelease(text string) (kafkameta.Release, error) { return kafkameta.ParseRelease(text) }

// ParseConfigOverrides parses the values of a rollback's --set-config and --omit-config for Options.ConfigOverrides.
func ParseConfigOverrides(set, omit []string) (kafkameta.Overrides, error) {
	return kafkameta.ParseOverrides(set, omit)
}

// FormatBytes formats a size in decimal units, as the reports do.
func FormatBytes(n int64) string { return adoption.FormatBytes(n) }

// Throttle rate-limits progress messages. An unchanged one is repeated once per interval.
func Throttle(interval time.Duration, report func(string)) func(string) {
	return adoption.Throttle(interval, report)
}
