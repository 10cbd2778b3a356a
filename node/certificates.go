package node

import (
	"context"
	"crypto"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/cluster/trust"
	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/node/config"
	"github.com/barnabas-mq/barnabas/node/control"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file issues, stores and renews the certificates for mutual TLS between nodes. Voters hold
// the key of the cluster's CA (the "signer"). See docs/design/certificates.md.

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

	keysEvery = 2 * time.Second // poll interval of maintainKeys
	keysLimit = 5 * time.Second // timeout of one call
	// recheckEveryPolls is the number of polls between revalidations of open connections. The
	// interval lets calls finish that are in flight when keys change.
	recheckEveryPolls = 5
)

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

func (d *dataDir) keysFile() string { return filepath.Join(d.path, "cluster.pem") }

// openKeys loads the keys from cluster.certificate or the data directory, or derives a new node's
// keys from the cluster secret. It returns nil if there are none.
func (n *node) openKeys() (*trust.Keys, error) {
	if n.cfg.Certificate != "" {
		return n.externalKeys()
	}
	text, err := os.ReadFile(n.dir.keysFile())
	if err == nil {
		k, err := trust.Parse(text)
		if err != nil {
			return nil, fmt.Errorf("%s is corrupt: %w: move it aside and start this node with a join token (`barnabas cluster token --for %s` on another node)", n.dir.keysFile(), err, n.dir.Directory)
		}
		return n.renewBootstrapKeys(k)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if n.cfg.Secret == "" || n.member || !n.blank {
		return nil, nil
	}
	a, err := trust.SharedAuthority(n.cfg.ClusterID, n.cfg.Secret)
	if err != nil {
		return nil, err
	}
	return n.bootstrapKeys(a)
}

// bootstrapKeys issues and saves an initial node's own certificate; no peer can sign one yet.
func (n *node) bootstrapKeys(a *trust.Authority) (*trust.Keys, error) {
	k, err := trust.Found(a, n.dir.Directory, time.Now())
	if err != nil {
		return nil, err
	}
	return k, n.dir.saveKeys(k)
}

// renewBootstrapKeys renews an expiring bootstrap certificate while the node waits for its peers.
// It returns k if no renewal is due.
func (n *node) renewBootstrapKeys(k *trust.Keys) (*trust.Keys, error) {
	if !k.First() || !k.Signs() || k.Left(time.Now()) > trust.FirstLifetime/3 {
		return k, nil
	}
	return n.bootstrapKeys(k.Signer)
}

// externalKeys loads the operator-managed keys in cluster.certificate.
func (n *node) externalKeys() (*trust.Keys, error) {
	text, err := os.ReadFile(n.cfg.Certificate)
	if err != nil {
		return nil, fmt.Errorf("cluster.certificate: %w", err)
	}
	k, err := trust.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("cluster.certificate: %s: %w", n.cfg.Certificate, err)
	}
	k.Foreign = true
	return k, nil
}

// saveKeys atomically writes the keys to a file that only its owner can read.
func (d *dataDir) saveKeys(k *trust.Keys) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("data directory: %w", err)
		}
	}()
	text, err := k.Marshal()
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(d.path, filepath.Base(d.keysFile())+".*.tmp") // with mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // gone already when the rename succeeded
	_, err = f.Write(text)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), d.keysFile()); err != nil {
		return err
	}
	return d.fs.SyncDir(d.path)
}

// useKeys saves k and installs it on the cluster port.
func (n *node) useKeys(k *trust.Keys) error {
	if err := n.dir.saveKeys(k); err != nil {
		return err
	}
	n.cluster.SetKeys(k)
	return nil
}

// standing returns a peer's membership status. It implements cluster.Config.Standing.
func (n *node) standing(d id.DirectoryID, since id.Index) cluster.Standing {
	v := n.raft.View()
	select {
	case <-n.registered: // the view has caught up
	default:
		if s, left := n.savedMembership.corrects(v, d, since); left {
			return s
		}
	}
	s := standing(v, d, since)
	if s == cluster.Unknown && since > 0 && // this node is behind
		(slices.ContainsFunc(n.raft.Members(), func(m raftmeta.Member) bool { return m.ID == d }) ||
			slices.ContainsFunc(n.cfg.Voters, func(v config.Voter) bool { return v.Directory == d })) {
		return cluster.Member
	}
	return s
}

// certify obtains a certificate with the join token, unless this node has a valid one.
func (n *node) certify(ctx context.Context) error {
	text, err := n.token()
	if text == "" {
		return err
	}
	token, err := trust.ParseToken(text)
	if err != nil {
		return err
	}
	if n.certified(ctx, token.Fingerprint) {
		return nil
	}
	seeds := slices.Clone(n.cfg.Join)
	for _, m := range n.raft.Members() { // for a member that was down when the cluster enabled TLS
		if m.ID != n.dir.Directory {
			seeds = append(seeds, m.Addr)
		}
	}
	for {
		for _, seed := range seeds {
			err := n.requestCertificate(ctx, func(ctx context.Context, key []byte) ([]byte, error) {
				w := certRequest{Proof: token.Proof(n.dir.Directory, key), Directory: n.dir.Directory, Key: key}
				sealed, err := n.cluster.AskToJoin(ctx, seed, token.Fingerprint, w.marshal())
				if err != nil {
					return nil, err
				}
				return token.Open(sealed)
			})
			switch {
			case err == nil:
				n.joinProblem.note("")
				n.log.Info("received a cluster certificate", "through", seed)
				return nil
			case cluster.CodeOf(err) == control.CodeNotTakenIn:
				return fmt.Errorf("the cluster rejected this node: %w", err)
			case ctx.Err() != nil:
				return nil
			}
			n.joinProblem.note(fmt.Sprintf("failed to obtain a certificate through %s: %v", seed, err))
		}
		registered := n.registered
		if token.Named() && !token.Expired(time.Now()) { // may be needed to move from the old cluster to a recovered one
			registered = nil
		}
		select {
		case <-ctx.Done():
			return nil
		case <-registered:
			n.joinProblem.note("")
			n.log.Info("the join token is not needed: the cluster accepts this node's certificate")
			return nil
		case <-time.After(joinPause):
		}
	}
}

// token returns the configured join token, or derives one from the cluster secret.
func (n *node) token() (string, error) {
	k := n.cluster.Keys()
	if n.cfg.Token != "" || n.cfg.Secret == "" || k == nil {
		return n.cfg.Token, nil
	}
	a, err := trust.SharedAuthority(n.cfg.ClusterID, n.cfg.Secret)
	if err != nil || !k.Trusts(trust.Fingerprint(a.Certificate)) { // the CA has been rotated
		return "", err
	}
	return n.newToken(a, ""), nil
}

// newToken creates a join token for one directory, or for any new node if of is empty.
func (n *node) newToken(a *trust.Authority, of id.DirectoryID) string {
	ends := time.Now().Add(trust.TokenLifetime)
	if of == "" && n.raft.View().Level() < state.ProvedTokenLevel {
		return a.OldToken(ends).Text()
	}
	return a.Token(ends, of).Text()
}

// certified reports whether this node has a valid certificate. On an existing member it blocks
// until the node registers or a peer reports that it was unregistered.
func (n *node) certified(ctx context.Context, fingerprint string) bool {
	switch k := n.cluster.Keys(); {
	case k == nil || !k.Foreign && !k.Trusts(fingerprint):
		return false
	case k.Foreign:
		return true
	case !n.member || k.First():
		return k.Left(time.Now()) > 0
	}
	for {
		select {
		case <-ctx.Done():
			return true
		case <-n.registered:
			return true
		case <-time.After(joinPause):
		}
		for _, m := range n.raft.Members() {
			if _, err := n.cluster.Probe(ctx, cluster.ToDirectory(m.ID)); errors.Is(err, cluster.ErrUnregistered) {
				return false
			}
		}
	}
}

// requestCertificate generates a key, obtains a certificate through send, and installs both.
func (n *node) requestCertificate(ctx context.Context, send func(ctx context.Context, key []byte) ([]byte, error)) error {
	ctx, cancel := context.WithTimeout(ctx, keysLimit)
	defer cancel()
	before := n.cluster.Keys()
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
	if n.dir.clusterID() != "" && n.dir.clusterID() != g.ClusterID {
		return fmt.Errorf("the data directory %s belongs to cluster %s, and the join token is for %s", n.dir.path, n.dir.clusterID(), g.ClusterID)
	}
	n.keysMu.Lock()
	defer n.keysMu.Unlock()
	if n.cluster.Keys() != before {
		return errors.New("the Raft leader has replaced the keys concurrently")
	}
	return n.applyGrantLocked(g, key)
}

// applyGrantLocked installs a grant. key must match g.Own, if set. The caller holds keysMu.
func (n *node) applyGrantLocked(g certGrant, key crypto.Signer) error {
	old := n.cluster.Keys()
	next := &trust.Keys{}
	if old != nil {
		*next = *old
	}
	next.Authorities, next.Plain = nil, g.Plain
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
		if public, _ := own.PublicKey.(interface{ Equal(crypto.PublicKey) bool }); key == nil || public == nil || !public.Equal(key.Public()) {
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
	return n.useKeys(next)
}

// admit serves the request of a joining node, forwarding it to the Raft leader if this node cannot
// sign. A caller with an invalid token gets no response.
func (n *node) admit(ctx context.Context, question []byte) ([]byte, error) {
	var w certRequest
	if err := json.Unmarshal(question, &w); err != nil || w.Proof == "" {
		return nil, errors.New("no join token was presented") // if forwarded, it would count as this node's request
	}
	if k := n.cluster.Keys(); k == nil || !k.Signs() {
		answer, err := n.cluster.Call(ctx, cluster.ToDirectory(n.raft.Leader().ID), methodCertify, question)
		if cluster.CodeOf(err) == cluster.CodeInternal { // the leader would not have disclosed this error
			err = errors.New(err.Error())
		}
		return answer, err
	}
	return n.sign(ctx, "", question)
}

func (n *node) handleCertify(ctx context.Context, p cluster.Peer, question []byte) ([]byte, error) {
	if !p.Certified {
		return nil, errors.New("a certificate request needs an existing certificate or a join token")
	}
	return n.sign(ctx, p.Directory, question)
}

// sign issues a certificate to the member from, or to a node that proves it has a join token.
func (n *node) sign(ctx context.Context, from id.DirectoryID, question []byte) ([]byte, error) {
	var w certRequest
	if err := json.Unmarshal(question, &w); err != nil {
		return nil, fmt.Errorf("malformed certificate request: %w", err)
	}
	public, err := x509.ParsePKIXPublicKey(w.Key)
	if err != nil {
		return nil, fmt.Errorf("malformed certificate request: %w", err)
	}
	k := n.cluster.Keys()
	if k == nil || !k.Signs() {
		return nil, &cluster.Error{Code: cluster.CodeNotLeader, Message: n.noSigner()}
	}
	answer := func(d id.DirectoryID, since id.Index) ([]byte, error) {
		own, err := k.Signer.Sign(public, d, since, time.Now())
		if err != nil {
			return nil, err
		}
		return json.Marshal(certGrant{ClusterID: n.cluster.Self().ClusterID, Own: own.Raw, Authorities: raws(k.Authorities), Plain: k.Plain, Secret: k.Secret()})
	}
	if w.Proof == "" {
		if _, err := n.raft.Prove(ctx); err != nil { // an isolated leader may have missed removals
			return nil, &cluster.Error{Code: cluster.CodeNotLeader, Message: err.Error()}
		}
		v := n.raft.View()
		if !isMember(v, from) {
			return nil, fmt.Errorf("%s is not a member", from)
		}
		return answer(from, v.Index())
	}
	token, err := k.Signer.Admits(w.Proof, w.Directory, w.Key, time.Now())
	if errors.Is(err, trust.ErrTokenExpired) {
		return nil, &cluster.Error{Code: control.CodeNotTakenIn, Message: err.Error()}
	} else if err != nil {
		return nil, err
	}
	if err := n.checkDirectoryUnused(ctx, w.Directory, token); err != nil {
		return nil, err
	}
	b, err := answer(w.Directory, 0)
	if err != nil {
		return nil, err
	}
	n.log.Info("issued a certificate to a node with a join token", "directory", w.Directory)
	return token.Seal(b), nil
}

// checkDirectoryUnused keeps the holder of a join token from impersonating another node.
func (n *node) checkDirectoryUnused(ctx context.Context, d id.DirectoryID, token trust.Token) error {
	if d == "" {
		return errors.New("the request has no data directory id")
	}
	if !token.Named() && n.directoryInUse(d) {
		return &cluster.Error{Code: control.CodeNotTakenIn,
			Message: fmt.Sprintf("the join token is for new nodes, and %s is a member: create one for it with `barnabas cluster token --for %[1]s`", d)}
	}
	if p, err := n.cluster.Probe(ctx, cluster.ToDirectory(d)); d == n.dir.Directory || err == nil && p.Certified && !p.Expired {
		return fmt.Errorf("%s is running and has a certificate", d)
	}
	return nil
}

// directoryInUse reports whether d belongs to a member, even before metadata is available.
func (n *node) directoryInUse(d id.DirectoryID) bool {
	if b, known := n.raft.View().BrokerByDirectory(d); known {
		return b.Liveness != state.Unregistered
	}
	return slices.Contains(n.savedMembership.Members, d) || slices.ContainsFunc(n.raft.Members(), func(m raftmeta.Member) bool { return m.Voter && m.ID == d })
}

// isMember reports whether d belongs to a registered broker, live or not.
func isMember(v *state.View, d id.DirectoryID) bool {
	b, known := v.BrokerByDirectory(d)
	return known && b.Liveness != state.Unregistered
}

func raws(certs []*x509.Certificate) (out [][]byte) {
	for _, c := range certs {
		out = append(out, c.Raw)
	}
	return out
}

// maintainKeys periodically renews this node's certificate, reloads external ones, fetches the CA
// key on a voter that lacks it, saves the membership and revalidates connections.
func (n *node) maintainKeys(ctx context.Context) error {
	beat := clock.NewBeat(n.clock, keysEvery)
	defer beat.Stop()
	told, looks, noted := "", 0, n.savedMembership
	for {
		why := ""
		if err := n.refreshKeys(ctx); err != nil {
			why = err.Error()
		}
		if err := n.saveMembership(&noted); err != nil && why == "" {
			why = err.Error()
		}
		if looks++; looks%recheckEveryPolls == 0 {
			n.cluster.Recheck()
		}
		if why != told && ctx.Err() == nil {
			if told = why; why != "" {
				n.log.Warn("failed to update this node's certificate; retrying", "why", why)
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

// certificateWarnings reports a registered node without a certificate, for the log and the doctor.
func (n *node) certificateWarnings() []string {
	if _, epoch := n.selfEpoch(); epoch == 0 || n.cluster.Keys() != nil {
		return nil
	}
	return []string{"traffic between nodes is unencrypted and unauthenticated, because this node has no certificate: " +
		"run `barnabas cluster certify` to enable mutual TLS without a restart"}
}

func (n *node) refreshKeys(ctx context.Context) error {
	k := n.cluster.Keys()
	if k == nil {
		return nil
	}
	if k.Foreign {
		next, err := n.externalKeys()
		if err == nil && !next.Same(k) {
			n.log.Info("new certificates are in use between nodes", "file", n.cfg.Certificate)
			n.cluster.SetKeys(next)
		}
		if err == nil {
			if err = next.Check(time.Now()); err != nil {
				err = fmt.Errorf("cluster.certificate: %s: the other nodes will refuse this one: %w", n.cfg.Certificate, err)
			}
		}
		return err
	}
	if next, err := n.renewBootstrapKeys(k); err != nil || next != k {
		if err == nil {
			n.cluster.SetKeys(next)
		}
		return err
	}
	lead := n.raft.Leader().ID
	if lead == "" || !isMember(n.raft.View(), n.dir.Directory) {
		return nil
	}
	var noSigner error
	if !k.Signs() && n.votes() { // before renewal: this node may be the leader that has to sign
		noSigner = n.getSigner(ctx)
	}
	if k.First() || k.Left(time.Now()) < trust.Lifetime/3 {
		if err := n.requestCertificate(ctx, func(ctx context.Context, key []byte) ([]byte, error) {
			return n.cluster.Call(ctx, cluster.ToDirectory(lead), methodCertify, certRequest{Key: key}.marshal())
		}); err != nil {
			return errors.Join(err, noSigner)
		}
		n.log.Info("this node's certificate is renewed", "until", n.cluster.Keys().Own.Leaf.NotAfter)
	}
	return noSigner
}

// getSigner asks each other voter for the CA key, since any of them may be the last to have it.
func (n *node) getSigner(ctx context.Context) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("cannot obtain the CA key from another voter (if all voters that had it are lost, `barnabas cluster certify` creates a new CA): %w", err)
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, keysLimit)
	defer cancel()
	for _, m := range n.raft.Members() {
		if !m.Voter || m.ID == n.dir.Directory {
			continue
		}
		b, failed := n.cluster.Call(ctx, cluster.ToDirectory(m.ID), methodSigner, nil)
		if failed != nil {
			err = errors.Join(err, failed)
			continue
		}
		a, failed := trust.ParseAuthority(b)
		if failed != nil {
			return failed
		}
		return n.saveSigner(a)
	}
	return err
}

func (n *node) handleSigner(_ context.Context, p cluster.Peer, _ []byte) ([]byte, error) {
	k := n.cluster.Keys()
	if k == nil || !k.Signs() {
		return nil, &cluster.Error{Code: cluster.CodeNotLeader, Message: "this node does not have the CA key yet"}
	}
	if !p.Certified || !slices.ContainsFunc(n.raft.Members(), func(m raftmeta.Member) bool { return m.Voter && m.ID == p.Directory }) {
		return nil, fmt.Errorf("%s is not a voter: only voters receive the CA key", p.Directory)
	}
	return k.Signer.Marshal(), nil
}

// sendCAKey sends the CA key to a current or prospective voter.
func (n *node) sendCAKey(ctx context.Context, d id.DirectoryID) error {
	k := n.cluster.Keys()
	if k == nil || k.Foreign || k.Plain == trust.PlainSpoken || d == n.dir.Directory {
		return nil
	}
	if !k.Signs() {
		return errors.New(n.noSigner())
	}
	ctx, cancel := context.WithTimeout(ctx, keysLimit)
	defer cancel()
	_, err := n.cluster.Call(ctx, cluster.ToDirectory(d), methodEntrust, k.Signer.Marshal())
	return err
}

func (n *node) handleEntrust(_ context.Context, p cluster.Peer, payload []byte) ([]byte, error) {
	if err := n.checkFromLeader(p); err != nil {
		return nil, err
	}
	a, err := trust.ParseAuthority(payload)
	if err != nil {
		return nil, err
	}
	return nil, n.saveSigner(a)
}

// saveSigner saves and installs the CA key.
func (n *node) saveSigner(a *trust.Authority) error {
	n.keysMu.Lock()
	defer n.keysMu.Unlock()
	k := n.cluster.Keys()
	if k == nil {
		return errors.New("this node has no certificate")
	}
	next := *k
	if next.Signer = a; !next.Signs() {
		return errors.New("a CA rotation is in progress")
	}
	return n.useKeys(&next)
}

// noSigner explains why this node cannot sign certificates.
func (n *node) noSigner() string {
	if lost := n.authorityLost(); lost != "" {
		return lost
	}
	return "this node does not have the CA key yet: retry"
}

// authorityLost describes the loss of the CA key, or returns "". The key is lost if the only voter
// lacks it, as after `cluster recover` on a node that had never been a voter.
func (n *node) authorityLost() string {
	k := n.cluster.Keys()
	if k == nil || k.Foreign || k.Plain == trust.PlainSpoken || k.Signs() || !n.votes() ||
		slices.ContainsFunc(n.raft.Members(), func(m raftmeta.Member) bool { return m.Voter && m.ID != n.dir.Directory }) {
		return ""
	}
	return "the CA key was lost with the former voters, so no other node can vote or join: run `barnabas cluster certify` on this node"
}

// JoinToken returns a token for new nodes, or for the named member to rejoin, and the address to
// join through. The token is empty unless the cluster manages its own certificates.
func (n *node) JoinToken(ctx context.Context, member string) (token, join string, err error) {
	of, err := n.directoryOf(member)
	if err != nil {
		return "", "", err
	}
	join = n.advertised()
	switch k := n.cluster.Keys(); {
	case k == nil || k.Foreign:
		return "", join, nil
	case k.Signs():
		return n.newToken(k.Signer, of), join, nil
	}
	b, err := n.cluster.Call(ctx, cluster.ToDirectory(n.raft.Leader().ID), methodToken, []byte(of))
	return string(b), join, err
}

// directoryOf resolves an operator's argument: a broker ID or a directory ID.
func (n *node) directoryOf(name string) (id.DirectoryID, error) {
	v, d := n.raft.View(), id.DirectoryID(name)
	if number, err := strconv.ParseInt(name, 10, 32); err == nil {
		if b, known := v.Broker(id.BrokerID(number)); known {
			return b.Directory, nil
		}
	}
	if _, known := v.BrokerByDirectory(d); name == "" || known || n.directoryInUse(d) {
		return d, nil
	}
	return "", fmt.Errorf("unknown broker or data directory %q: use the directory.id in meta.properties of the node that is rejoining. A new node needs no --for", name)
}

func (n *node) handleToken(_ context.Context, p cluster.Peer, of []byte) ([]byte, error) {
	if !p.Certified || !isMember(n.raft.View(), p.Directory) {
		return nil, errors.New("only cluster members can request join tokens")
	}
	k := n.cluster.Keys()
	if k == nil || !k.Signs() {
		return nil, errors.New(n.noSigner())
	}
	return []byte(n.newToken(k.Signer, id.DirectoryID(of))), nil
}
