// Package mirror keeps an offset-preserving copy of another cluster. It is the entry point to the
// control plane (internal/control), which runs on the Raft leader. Partition leaders copy the
// records. Other components share the subpackages: api (admin JSON), source (the source cluster's
// client), extension (protocol additions) and compare (verification). See docs/dev/design/mirroring.md.
package mirror

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/transfer/compare"
	"github.com/barnabas-mq/barnabas/transfer/mirror/control"
	"github.com/barnabas-mq/barnabas/transfer/mirror/keyring"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

type (
	// Service runs all mirrors during one Raft term.
	Service = control.Service
	// Config holds the dependencies of a Service.
	Config = control.Config
	// Keyring holds a node's keys for encrypting credentials. It is safe for concurrent use.
	Keyring = keyring.Ring
)

// Start runs the mirrors until term ends.
func Start(term context.Context, cfg Config) *Service { return control.Start(term, cfg) }

// NewOpener decrypts credentials with keys, and resolves their references with providers.
func NewOpener(keys *Keyring, providers javaconf.Providers) source.Opener {
	return control.NewOpener(keys, providers)
}

// Verify compares the topics of a mirror that match a list of patterns, or all for "".
func Verify(ctx context.Context, m mirrorapi.Mirror, patterns string, original, copied *compare.Cluster, o compare.Options) (*compare.Report, error) {
	return control.Verify(ctx, m, patterns, original, copied, o)
}
