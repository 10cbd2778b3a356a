// Package certs looks after a node's certificates. Manager issues, stores, renews and revokes those for
// mutual TLS between nodes (docs/dev/design/certificates.md). ExpiryMonitor reports the expiry of all that the
// node has loaded, including those of its listeners and mirrors.
//
// A node's keys (trust.Keys) are its private key, its certificate and the CAs that it trusts. Raft voters also
// hold the key of the cluster's CA (the "signer"). A certificate names its node by the ID of its data directory.
//
// Load reads the keys before the cluster port exists. Afterwards the port holds the current keys,
// and Manager saves new ones before it installs them. RPC handlers run concurrently with Maintain.
//
// A certificate records the metadata index at which it was issued. Its standing is whether its
// holder is a member, unregistered, removed, or unknown to this node's metadata.
//
// A bootstrap certificate (trust.Keys.First) is one that an initial node issues to itself, until the
// Raft leader can sign one. External keys (trust.Keys.Foreign) come from cluster.certificate, and the
// operator renews them. A grant carries the CAs, and usually a new certificate, to a node. To entrust a
// node is to send it the CA key, and to recertify is to rotate the CA.
//
// A node signs (trust.Keys.Signs) if it holds the key of the current CA. While a running cluster enables TLS,
// its nodes go from PlainSpoken (they also dial in plaintext) through PlainTaken (they only accept it) to
// PlainRefused. A join token is the short-lived secret with which a node obtains a certificate from a member.
// It is named if it is bound to one data directory, which lets that member rejoin.
package certs

import (
	"context"
	"crypto"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

const (
	// methodCertify asks the Raft leader to sign a certRequest: the caller's own, or one that it
	// forwards for a joining node.
	methodCertify = "node.certify"
	// methodEntrust sends the CA key to a node before it becomes a voter. A voter that lacks the
	// key requests it with methodSigner.
	methodEntrust = "node.entrust"
	methodSigner  = "node.signer"
	// methodToken creates a join token for a caller without the CA key. The payload is the
	// directory ID that the token is restricted to, if any.
	methodToken = "node.token"

	keysEvery = 2 * time.Second // poll interval of Maintain
	keysLimit = 5 * time.Second // timeout of one call
	// recheckEveryPolls is the number of polls between revalidations of open connections. The
	// interval lets calls finish that are in flight when keys change.
	recheckEveryPolls = 5
)

// Deps holds the dependencies of Manager.
type Deps struct {
	Config  config.Config
	Log     *slog.Logger
	Clock   clock.Clock
	Date    *date.Clock
	Dir     *datadir.Dir
	Cluster *peer.Cluster
	Raft    *raftmeta.Node
	Life    *lifecycle.State
	Peers   *peers.Network
}

// Manager maintains this node's keys and, on a voter, signs those of other nodes.
type Manager struct {
	Deps
	savedMembership membershipRecord // saved by the last run; immutable

	rotationMu sync.Mutex    // held by the Raft leader during a CA rotation
	keysMu     sync.Mutex    // guards nextKey and read-modify-write updates of the keys
	nextKey    crypto.Signer // private key for the certificate that the Raft leader is about to sign
}

// New registers RPC handlers, so it must be called before the cluster port starts.
func New(d Deps) *Manager {
	cm := &Manager{Deps: d, savedMembership: loadMembership(d.Dir)}
	cm.Cluster.HandleJoin(cm.admit)
	cm.Cluster.HandleLate(methodCertify, cm.handleCertify)
	cm.Cluster.Handle(methodEntrust, cm.handleEntrust)
	cm.Cluster.HandleLate(methodSigner, cm.handleSigner)
	cm.Cluster.Handle(methodToken, cm.handleToken)
	cm.Cluster.Handle(methodRecertify, cm.handleRecertify)
	cm.Cluster.Handle(methodPrepare, cm.handlePrepare)
	cm.Cluster.Handle(methodGrant, cm.handleGrant)
	return cm
}

// certRequest is a request for a node certificate.
type certRequest struct {
	Proof     string         `json:"proof,omitempty"` // proves possession of a join token; empty for a member
	Directory id.DirectoryID `json:"directory,omitempty"`
	Key       []byte         `json:"key"` // public, PKIX
}

func (w certRequest) marshal() []byte {
	b, _ := json.Marshal(w) // cannot fail
	return b
}

// certGrant is the response to a certRequest. The Raft leader also sends it during a CA rotation.
type certGrant struct {
	ClusterID   string      `json:"clusterId"`
	Own         []byte      `json:"own,omitempty"` // the node's new certificate; empty keeps the current one
	Authorities [][]byte    `json:"authorities"`
	Plain       trust.Plain `json:"plain,omitempty"`
	Secret      []byte      `json:"secret,omitempty"` // see trust.Keys.Secret; ignored by older builds
}

// Load loads the keys from cluster.certificate or the data directory, or derives a new node's
// keys from the cluster secret. It returns nil if there are none.
func Load(cfg config.Config, dir *datadir.Dir, life *lifecycle.State, now time.Time) (*trust.Keys, error) {
	if cfg.Certificate != "" {
		return externalKeys(cfg)
	}
	text, err := vfs.ReadFile(dir.FS, dir.KeysFile())
	if err == nil {
		k, err := trust.Parse(text)
		if err != nil {
			return nil, fmt.Errorf("%s is corrupt: %w: move it aside (`barnabas data set-aside`) "+
				"and start this node with a join token (%s on another node)",
				dir.KeysFile(), err, shell.Barnabas("cluster token").With("--for", dir.Directory).Code())
		}
		return renewBootstrapKeys(dir, k, now)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	// A directory that has been in use gets its certificate from its cluster, whose CA may have been rotated.
	if cfg.Secret == "" || life.WasMember || !life.Blank {
		return nil, nil
	}
	a, err := trust.SharedAuthority(cfg.ClusterID, cfg.Secret)
	if err != nil {
		return nil, err
	}
	return Bootstrap(dir, a, now)
}

// Bootstrap issues and saves an initial node's own certificate; no peer can sign one yet.
func Bootstrap(dir *datadir.Dir, a *trust.Authority, now time.Time) (*trust.Keys, error) {
	k, err := trust.Found(a, dir.Directory, now)
	if err != nil {
		return nil, err
	}
	return k, dir.SaveKeys(k)
}

// renewBootstrapKeys renews an expiring bootstrap certificate while the node waits for its peers.
// It returns k if no renewal is due.
func renewBootstrapKeys(dir *datadir.Dir, k *trust.Keys, now time.Time) (*trust.Keys, error) {
	if !k.First() || !k.Signs() || k.Left(now) > trust.FirstLifetime/3 {
		return k, nil
	}
	return Bootstrap(dir, k.Signer, now)
}

// externalKeys loads the operator-managed keys in cluster.certificate.
func externalKeys(cfg config.Config) (*trust.Keys, error) {
	text, err := textfile.ReadPEM(cfg.Certificate)
	if err != nil {
		return nil, fmt.Errorf("cluster.certificate: %w", err)
	}
	k, err := trust.Parse([]byte(text))
	if err != nil {
		return nil, fmt.Errorf("cluster.certificate: %s: %w", cfg.Certificate, err)
	}
	k.Foreign = true
	return k, nil
}

// useKeys saves k and installs it on the cluster port.
func (cm *Manager) useKeys(k *trust.Keys) error {
	if err := cm.Dir.SaveKeys(k); err != nil {
		return err
	}
	cm.Cluster.SetKeys(k)
	return nil
}

// requestCertificate generates a key, obtains a certificate through send, and installs both.
func (cm *Manager) requestCertificate(ctx context.Context, send func(ctx context.Context, key []byte) ([]byte, error)) error {
	ctx, cancel := context.WithTimeout(ctx, keysLimit)
	defer cancel()
	before := cm.Cluster.Keys()
	key, err := trust.NewKey()
	if err != nil {
		return err
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return err
	}
	answer, err := send(ctx, public)
	if err != nil {
		return err
	}
	var g certGrant
	if err := json.Unmarshal(answer, &g); err != nil {
		return err
	}
	if cm.Dir.ClusterID() != "" && cm.Dir.ClusterID() != g.ClusterID {
		return fmt.Errorf("the data directory %s belongs to cluster %s, and the join token is for %s",
			cm.Dir.Path, cm.Dir.ClusterID(), g.ClusterID)
	}
	cm.keysMu.Lock()
	defer cm.keysMu.Unlock()
	if cm.Cluster.Keys() != before {
		return errors.New("the Raft leader has replaced the keys concurrently")
	}
	return cm.applyGrantLocked(g, key)
}

// applyGrantLocked installs a grant. key must match g.Own, if set. The caller holds keysMu.
func (cm *Manager) applyGrantLocked(g certGrant, key crypto.Signer) error {
	old := cm.Cluster.Keys()
	next := &trust.Keys{}
	if old != nil {
		*next = *old
	}
	next.Authorities = nil
	next.Plain = g.Plain
	if g.Secret != nil {
		next.Shared = g.Secret
	}
	for _, raw := range g.Authorities {
		a, err := x509.ParseCertificate(raw)
		if err != nil {
			return err
		}
		next.Authorities = append(next.Authorities, a)
	}
	if len(g.Own) > 0 {
		own, err := x509.ParseCertificate(g.Own)
		if err != nil {
			return err
		}
		public, _ := own.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		if key == nil || public == nil || !public.Equal(key.Public()) {
			return errors.New("the certificate is for another key")
		}
		next.Own = trust.New(key, own, nil).Own
	}
	if next.Own.Leaf == nil { // the node stays on unauthenticated plaintext until it has a certificate
		return nil
	}
	if next.Authorities == nil {
		return errors.New("the certificate response contains no CA")
	}
	return cm.useKeys(next)
}

// Maintain periodically renews this node's certificate, reloads external ones, fetches the CA
// key on a voter that lacks it, saves the membership and revalidates connections.
func (cm *Manager) Maintain(ctx context.Context) error {
	beat := clock.NewBeat(cm.Clock, keysEvery)
	defer beat.Stop()
	logged := "" // the problem of the previous poll
	polls := 0
	noted := cm.savedMembership
	for {
		why := ""
		if err := cm.refreshKeys(ctx); err != nil {
			why = err.Error()
		}
		if err := cm.saveMembership(&noted); err != nil && why == "" {
			why = err.Error()
		}
		polls++
		if polls%recheckEveryPolls == 0 {
			cm.Cluster.Recheck()
		}
		if why != logged && ctx.Err() == nil {
			logged = why
			if why != "" {
				cm.Log.Warn("failed to update this node's certificate; retrying", "why", why)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-beat.C:
			beat.Next()
		}
	}
}

// Warnings reports a registered node without a certificate, for the log and the doctor.
func (cm *Manager) Warnings() []string {
	if _, epoch := cm.Life.BrokerEpoch(); epoch == 0 || cm.Cluster.Keys() != nil {
		return nil
	}
	return []string{"traffic between nodes is unencrypted and unauthenticated, because this node has no certificate: " +
		"run `barnabas cluster certify` to enable mutual TLS without a restart"}
}

// refreshKeys renews or reloads the keys if that is due. A node without keys has nothing to refresh.
func (cm *Manager) refreshKeys(ctx context.Context) error {
	k := cm.Cluster.Keys()
	if k == nil {
		return nil
	}
	if k.Foreign {
		return cm.reloadExternalKeys(k)
	}
	if next, err := renewBootstrapKeys(cm.Dir, k, cm.Date.Now()); err != nil || next != k {
		if err == nil {
			cm.Cluster.SetKeys(next)
		}
		return err
	}
	lead := cm.Raft.Leader().ID
	if lead == "" || !peers.IsMember(cm.Raft.View(), cm.Dir.Directory) {
		return nil
	}
	var noSigner error
	if !k.Signs() && cm.Peers.IsVoter() { // before renewal: this node may be the leader that has to sign
		noSigner = cm.getSigner(ctx)
	}
	if k.First() || k.Left(cm.Date.Now()) < trust.Lifetime/3 {
		if err := cm.requestCertificate(ctx, func(ctx context.Context, key []byte) ([]byte, error) {
			return cm.Cluster.Call(ctx, peer.ToDirectory(lead), methodCertify, certRequest{Key: key}.marshal())
		}); err != nil {
			return errors.Join(err, noSigner)
		}
		cm.Log.Info("this node's certificate is renewed", "until", cm.Cluster.Keys().Own.Leaf.NotAfter)
	}
	return noSigner
}

// reloadExternalKeys installs the keys in cluster.certificate if they differ from the current ones.
// It installs even keys that the other nodes will refuse, and returns an error for them.
func (cm *Manager) reloadExternalKeys(current *trust.Keys) error {
	next, err := externalKeys(cm.Config)
	if err != nil {
		return err
	}
	if !next.Same(current) {
		cm.Log.Info("new certificates are in use between nodes", "file", cm.Config.Certificate)
		cm.Cluster.SetKeys(next)
	}
	if err := next.Check(cm.Date.Now()); err != nil {
		return fmt.Errorf("cluster.certificate: %s: the other nodes will refuse this one: %w", cm.Config.Certificate, err)
	}
	return nil
}

// RenewBootstrapCertificate renews the bootstrap certificate if it is about to expire.
func (cm *Manager) RenewBootstrapCertificate() error {
	current := cm.Cluster.Keys()
	if current == nil {
		return nil
	}
	renewed, err := renewBootstrapKeys(cm.Dir, current, cm.Date.Now())
	if err == nil && renewed != current {
		cm.Cluster.SetKeys(renewed)
	}
	return err
}
