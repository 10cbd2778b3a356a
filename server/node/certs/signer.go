package certs

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/control"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// This file serves certificate requests and passes the CA key among the voters. A member proves its identity
// with its present certificate, and a joining node with certRequest.Proof, which shows that it has a join
// token. Of a node's keys (trust.Keys), Signs means that they include the current CA's key, the signer, and Foreign
// that the operator supplies them. PlainSpoken marks a cluster that is still enabling TLS.

// admit serves the request of a joining node, forwarding it to the Raft leader if this node cannot
// sign. A caller with an invalid token gets no response.
func (cm *Manager) admit(ctx context.Context, request []byte) ([]byte, error) {
	var w certRequest
	if err := json.Unmarshal(request, &w); err != nil || w.Proof == "" {
		return nil, errors.New("no join token was presented") // if forwarded, it would count as this node's request
	}
	if k := cm.Cluster.Keys(); k == nil || !k.Signs() {
		answer, err := cm.Cluster.Call(ctx, peer.ToDirectory(cm.Raft.Leader().ID), methodCertify, request)
		if peer.CodeOf(err) == peer.CodeInternal { // the leader would not have disclosed this error
			err = errors.New(err.Error())
		}
		return answer, err
	}
	return cm.sign(ctx, "", request)
}

func (cm *Manager) handleCertify(ctx context.Context, p peer.Peer, request []byte) ([]byte, error) {
	if !p.Certified {
		return nil, errors.New("a certificate request needs an existing certificate or a join token")
	}
	return cm.sign(ctx, p.Directory, request)
}

// sign issues a certificate to the member from, or to a node that proves it has a join token.
func (cm *Manager) sign(ctx context.Context, from id.DirectoryID, request []byte) ([]byte, error) {
	var w certRequest
	if err := json.Unmarshal(request, &w); err != nil {
		return nil, fmt.Errorf("malformed certificate request: %w", err)
	}
	public, err := x509.ParsePKIXPublicKey(w.Key)
	if err != nil {
		return nil, fmt.Errorf("malformed certificate request: %w", err)
	}
	k := cm.Cluster.Keys()
	if k == nil || !k.Signs() {
		return nil, &peer.Error{Code: peer.CodeNotLeader, Message: cm.noSigner()}
	}
	answer := func(d id.DirectoryID, since id.Index) ([]byte, error) {
		own, err := k.Signer.Sign(public, d, since, cm.Date.Now())
		if err != nil {
			return nil, err
		}
		return json.Marshal(certGrant{
			ClusterID:   cm.Cluster.Self().ClusterID,
			Own:         own.Raw,
			Authorities: raws(k.Authorities),
			Plain:       k.Plain,
			Secret:      k.Secret(),
		})
	}
	if w.Proof == "" {
		if _, err := cm.Raft.Prover.Prove(ctx); err != nil { // an isolated leader may have missed removals
			return nil, &peer.Error{Code: peer.CodeNotLeader, Message: err.Error()}
		}
		v := cm.Raft.View()
		if !peers.IsMember(v, from) {
			return nil, fmt.Errorf("%s is not a member", from)
		}
		return answer(from, v.Index())
	}
	token, err := k.Signer.Admits(w.Proof, w.Directory, w.Key, cm.Date.Now())
	if errors.Is(err, trust.ErrTokenExpired) {
		return nil, &peer.Error{Code: control.CodeNotTakenIn, Message: err.Error()}
	} else if err != nil {
		return nil, err
	}
	if err := cm.checkDirectoryUnused(ctx, w.Directory, token); err != nil {
		return nil, err
	}
	b, err := answer(w.Directory, 0)
	if err != nil {
		return nil, err
	}
	cm.Log.Info("issued a certificate to a node with a join token", "directory", w.Directory)
	return token.Seal(b), nil
}

// checkDirectoryUnused keeps the holder of a join token from impersonating another node.
func (cm *Manager) checkDirectoryUnused(ctx context.Context, d id.DirectoryID, token trust.Token) error {
	if d == "" {
		return errors.New("the request has no data directory id")
	}
	if !token.Named() && cm.directoryInUse(d) {
		return &peer.Error{Code: control.CodeNotTakenIn,
			Message: fmt.Sprintf("the join token is for new nodes, and %s is a member: "+
				"create one for it with %s", d, shell.Barnabas("cluster token").With("--for", d).Code())}
	}
	// Even a named token must not yield a second identity for this node, or for one that has a valid
	// certificate.
	if p, err := cm.Cluster.Probe(ctx, peer.ToDirectory(d)); d == cm.Dir.Directory || err == nil && p.Certified && !p.Expired {
		return fmt.Errorf("%s is running and has a certificate", d)
	}
	return nil
}

// directoryInUse reports whether d belongs to a member, even before metadata is available.
func (cm *Manager) directoryInUse(d id.DirectoryID) bool {
	if b, known := cm.Raft.View().BrokerByDirectory(d); known {
		return b.Liveness != state.Unregistered
	}
	return slices.Contains(cm.savedMembership.Members, d) ||
		slices.ContainsFunc(cm.Raft.Members(), func(m raftmeta.Member) bool { return m.Voter && m.ID == d })
}

func raws(certs []*x509.Certificate) (out [][]byte) {
	for _, c := range certs {
		out = append(out, c.Raw)
	}
	return out
}

// getSigner asks each other voter for the CA key, since any of them may be the last to have it.
func (cm *Manager) getSigner(ctx context.Context) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("cannot obtain the CA key from another voter "+
				"(if all voters that had it are lost, `barnabas cluster certify` creates a new CA): %w", err)
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, keysLimit)
	defer cancel()
	for _, m := range cm.Raft.Members() {
		if !m.Voter || m.ID == cm.Dir.Directory {
			continue
		}
		b, failed := cm.Cluster.Call(ctx, peer.ToDirectory(m.ID), methodSigner, nil)
		if failed != nil {
			err = errors.Join(err, failed)
			continue
		}
		a, failed := trust.ParseAuthority(b)
		if failed != nil {
			return failed
		}
		return cm.saveSigner(a)
	}
	return err
}

func (cm *Manager) handleSigner(_ context.Context, p peer.Peer, _ []byte) ([]byte, error) {
	k := cm.Cluster.Keys()
	if k == nil || !k.Signs() {
		return nil, &peer.Error{Code: peer.CodeNotLeader, Message: "this node does not have the CA key yet"}
	}
	if !p.Certified || !slices.ContainsFunc(cm.Raft.Members(), func(m raftmeta.Member) bool { return m.Voter && m.ID == p.Directory }) {
		return nil, fmt.Errorf("%s is not a voter: only voters receive the CA key", p.Directory)
	}
	return k.Signer.Marshal(), nil
}

// SendCAKey sends the CA key to a current or prospective voter.
// It does nothing for this node itself, without certificates from the cluster, or while TLS is still being
// enabled.
func (cm *Manager) SendCAKey(ctx context.Context, d id.DirectoryID) error {
	k := cm.Cluster.Keys()
	if k == nil || k.Foreign || k.Plain == trust.PlainSpoken || d == cm.Dir.Directory {
		return nil
	}
	if !k.Signs() {
		return errors.New(cm.noSigner())
	}
	ctx, cancel := context.WithTimeout(ctx, keysLimit)
	defer cancel()
	_, err := cm.Cluster.Call(ctx, peer.ToDirectory(d), methodEntrust, k.Signer.Marshal())
	return err
}

func (cm *Manager) handleEntrust(_ context.Context, p peer.Peer, payload []byte) ([]byte, error) {
	if err := cm.checkFromLeader(p); err != nil {
		return nil, err
	}
	a, err := trust.ParseAuthority(payload)
	if err != nil {
		return nil, err
	}
	return nil, cm.saveSigner(a)
}

// saveSigner saves and installs the CA key.
func (cm *Manager) saveSigner(a *trust.Authority) error {
	cm.keysMu.Lock()
	defer cm.keysMu.Unlock()
	k := cm.Cluster.Keys()
	if k == nil {
		return errors.New("this node has no certificate")
	}
	next := *k
	if next.Signer = a; !next.Signs() {
		return errors.New("a CA rotation is in progress")
	}
	return cm.useKeys(&next)
}

// noSigner explains why this node cannot sign certificates.
func (cm *Manager) noSigner() string {
	if lost := cm.AuthorityLost(); lost != "" {
		return lost
	}
	return "this node does not have the CA key yet: retry"
}

// AuthorityLost describes the loss of the CA key, or returns "". The key is lost if the only voter
// lacks it, as after `cluster recover` on a node that had never been a voter.
func (cm *Manager) AuthorityLost() string {
	k := cm.Cluster.Keys()
	if k == nil || k.Foreign || k.Plain == trust.PlainSpoken || k.Signs() || !cm.Peers.IsVoter() ||
		slices.ContainsFunc(cm.Raft.Members(), func(m raftmeta.Member) bool { return m.Voter && m.ID != cm.Dir.Directory }) {
		return ""
	}
	return "the CA key was lost with the former voters, so no other node can vote or join: run `barnabas cluster certify` on this node"
}
