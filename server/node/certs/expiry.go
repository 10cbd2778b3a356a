package certs

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/filecache"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/internal/interop/clientauth"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file reports when the certificates that a node has loaded expire: as a metric, in the
// log and in `cluster doctor`. It also reports a certificate that does not cover its listener's advertised host.
// ExpiryMonitor.Run reads the files in the background, so that no query waits for a disk.
// The other methods are safe for concurrent use.

const (
	refreshInterval  = 5 * time.Second
	reminderInterval = 24 * time.Hour // between log lines about one certificate
)

// Remedies, by the way in which certificates are loaded.
const (
	replaceFile = "Replace it; the node reloads changed files"
	restartNode = "Replace it and restart the node"
	awaitLeader = "The cluster has failed to renew it; see this node's log"
)

// source is one use of certificates, such as a listener.
type source struct {
	tlsfiles.Certificates
	name, remedy string
	forClients   bool // a port on which Trusted verifies clients
	managed      bool // the cluster renews these certificates
}

// ExpiryDeps holds the dependencies of ExpiryMonitor.
type ExpiryDeps struct {
	Config          config.Config
	Log             *slog.Logger
	Clock           clock.Clock
	ClusterKeys     func() *trust.Keys // returns nil without mutual TLS between nodes
	View            func() *state.View
	OpenCredentials func(context.Context, state.Secret) (state.Secret, error) // of a mirror
}

// ExpiryMonitor tracks a node's certificates.
type ExpiryMonitor struct {
	ExpiryDeps
	ports []port   // immutable
	fixed []source // read once at startup; immutable

	bundles  map[state.Secret]tlsfiles.Certificates // parsed credentials of mirrors; owned by Run
	reloaded atomic.Pointer[[]source]               // of ports and mirrors; never nil
}

type port struct {
	name  string
	files *filecache.Files[tlsfiles.Certificates]
}

// NewExpiryMonitor reads the configured stores. It skips an unreadable one, which stops the component that needs it.
func NewExpiryMonitor(d ExpiryDeps) *ExpiryMonitor {
	m := &ExpiryMonitor{ExpiryDeps: d}
	for _, l := range d.Config.BoundListeners() {
		m.watch(listenerSource(l.Name), l.TLS)
		if l.SASL != nil && l.SASL.Tokens != nil {
			m.readOnce("JWKS endpoint of listener "+l.Name, l.SASL.Tokens.Trust)
		}
	}
	m.watch("ZooKeeper port", d.Config.ZooKeeperTLS)
	m.watch("admin port", d.Config.AdminTLS)
	if s := d.Config.ObjectStorage; s != nil {
		m.readOnce("object.storage.ca.file", tlsfiles.Store{Location: s.Store.CAFile})
	}
	m.reloaded.Store(new(m.portSources()))
	return m
}

func (m *ExpiryMonitor) watch(name string, c *tlsfiles.Config) {
	if c == nil {
		return
	}
	if files, err := tlsfiles.WatchServer(*c); err == nil {
		m.ports = append(m.ports, port{name, files})
	}
}

func (m *ExpiryMonitor) readOnce(name string, trusted tlsfiles.Store) {
	if found, err := (tlsfiles.Config{TrustStore: trusted}).Certificates(); err == nil {
		m.fixed = append(m.fixed, source{Certificates: found, name: name, remedy: restartNode})
	}
}

func (m *ExpiryMonitor) portSources() (out []source) {
	for _, p := range m.ports {
		out = append(out, source{Certificates: p.files.At(time.Now()), name: p.name, remedy: replaceFile, forClients: true})
	}
	return out
}

// mirrorSources skips credentials that this node cannot open, which the mirror's status reports.
func (m *ExpiryMonitor) mirrorSources(ctx context.Context) (out []source) {
	previous := m.bundles
	m.bundles = map[state.Secret]tlsfiles.Certificates{}
	for _, mirror := range m.View().Mirrors() {
		if mirror.Finished {
			continue
		}
		var bundle clientauth.Bundle
		plain, err := m.OpenCredentials(ctx, mirror.Credentials)
		if err != nil || json.Unmarshal([]byte(plain), &bundle) != nil {
			continue
		}
		found, parsed := previous[plain]
		if !parsed {
			found = bundle.Certificates()
		}
		m.bundles[plain] = found
		remedy := "Replace it with " + shell.Barnabas("mirror alter", mirror.Name).With("--from-config", "FILE").Code()
		out = append(out, source{Certificates: found, name: "mirror " + mirror.Name, remedy: remedy})
	}
	return out
}

func (m *ExpiryMonitor) sources() []source {
	all := slices.Concat(*m.reloaded.Load(), m.fixed)
	keys := m.ClusterKeys()
	if keys == nil {
		return all
	}
	s := source{
		Own: tlsfiles.Chain(keys.Own), Trusted: keys.Authorities,
		name:   "cluster.certificate",
		remedy: replaceFile,
	}
	if !keys.Foreign {
		s.name = "cluster port"
		s.remedy = awaitLeader
		s.managed = true
		if keys.First() { // it lasts an hour, and is replaced as soon as the node has registered
			s.Own = nil
		}
	}
	return append(all, s)
}

// Run follows changes to the certificates, and logs each finding daily, until ctx ends.
func (m *ExpiryMonitor) Run(ctx context.Context) error {
	logged := map[string]time.Duration{} // by finding, on the boot clock
	for {
		m.reloaded.Store(new(append(m.portSources(), m.mirrorSources(ctx)...)))
		previous := logged
		logged = map[string]time.Duration{}
		warnings, outages := m.Findings()
		for _, finding := range slices.Concat(warnings, outages, m.hostWarnings()) {
			at, ok := previous[finding]
			if now := m.Clock.Boot(); !ok || now-at >= reminderInterval {
				m.Log.Warn(finding)
				at = now
			}
			logged[finding] = at
		}
		if !clock.Sleep(ctx, refreshInterval) {
			return nil
		}
	}
}
