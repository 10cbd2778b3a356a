package certs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/server/node/control"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// A join token is a short-lived secret with which a node obtains a certificate from a member. A named token is bound to
// one data directory, and lets that member rejoin. Of a node's keys (trust.Keys), Foreign means that the operator supplies
// them, First that the node has issued its own certificate at bootstrap, and Signs that they include the CA's key.

// Obtain obtains a certificate with the join token, unless this node has a valid one.
// It tries the nodes of barnabas.join and the known Raft members until one signs, the cluster rejects the token,
// or the node registers with the certificate that it has. The token is never sent: the request has a proof of its
// possession, and the response is authenticated by it.
func (cm *Manager) Obtain(ctx context.Context) error {
	text, err := cm.token()
	if text == "" {
		return err
	}
	// A token may stay in the configuration long after its use, so its secret is not examined unless it is needed.
	_, fingerprint, _ := strings.Cut(text, ".")
	if cm.awaitCertified(ctx, fingerprint) {
		return nil
	}
	token, err := trust.ParseToken(text)
	if err != nil {
		return err
	}
	seeds := slices.Clone(cm.Config.Join)
	for _, m := range cm.Raft.Members() { // for a member that was down when the cluster enabled TLS
		if m.ID != cm.Dir.Directory {
			seeds = append(seeds, m.Addr)
		}
	}
	for {
		for _, seed := range seeds {
			err := cm.requestCertificate(ctx, func(ctx context.Context, key []byte) ([]byte, error) {
				w := certRequest{Proof: token.Proof(cm.Dir.Directory, key), Directory: cm.Dir.Directory, Key: key}
				sealed, err := cm.Cluster.AskToJoin(ctx, seed, token.Fingerprint, w.marshal())
				if err != nil {
					return nil, err
				}
				return token.Open(sealed)
			})
			switch {
			case err == nil:
				cm.Life.JoinProblem.Set("")
				cm.Log.Info("received a cluster certificate", "through", seed)
				return nil
			case peer.CodeOf(err) == control.CodeNotTakenIn:
				return fmt.Errorf("the cluster rejected this node: %w", err)
			case ctx.Err() != nil:
				return nil
			}
			cm.Life.JoinProblem.Set(fmt.Sprintf("failed to obtain a certificate through %s: %v", seed, err))
		}
		registered := cm.Life.Registered
		if token.Named() && !token.Expired(cm.Date.Now()) { // may be needed to move from the old cluster to a recovered one
			registered = nil
		}
		select {
		case <-ctx.Done():
			return nil
		case <-registered:
			cm.Life.JoinProblem.Set("")
			cm.Log.Info("the join token is not needed: the cluster accepts this node's certificate")
			return nil
		case <-time.After(peers.JoinPause):
		}
	}
}

// token returns the configured join token, or derives one from the cluster secret.
func (cm *Manager) token() (string, error) {
	k := cm.Cluster.Keys()
	if cm.Config.Token != "" || cm.Config.Secret == "" || k == nil {
		return cm.Config.Token, nil
	}
	a, err := trust.SharedAuthority(cm.Config.ClusterID, cm.Config.Secret)
	if err != nil || !k.Trusts(trust.Fingerprint(a.Certificate)) { // the CA has been rotated
		return "", err
	}
	return cm.newToken(a, ""), nil
}

// newToken creates a join token for one directory, or for any new node if of is empty.
func (cm *Manager) newToken(a *trust.Authority, of id.DirectoryID) string {
	ends := cm.Date.Now().Add(trust.TokenLifetime)
	return a.Token(ends, of).Text()
}

// awaitCertified reports whether this node has a valid certificate. On an existing member it blocks
// until the node registers or a peer reports that it was unregistered.
// fingerprint identifies the CA that issued the join token. A certificate from the cluster counts only if this
// node trusts that CA.
func (cm *Manager) awaitCertified(ctx context.Context, fingerprint string) bool {
	switch k := cm.Cluster.Keys(); {
	case k == nil || !k.Foreign && !k.Trusts(fingerprint):
		return false
	case k.Foreign:
		return true
	case !cm.Life.WasMember || k.First():
		return k.Left(cm.Date.Now()) > 0
	}
	for {
		select {
		case <-ctx.Done():
			return true
		case <-cm.Life.Registered:
			return true
		case <-time.After(peers.JoinPause):
		}
		for _, m := range cm.Raft.Members() {
			if _, err := cm.Cluster.Probe(ctx, peer.ToDirectory(m.ID)); errors.Is(err, peer.ErrUnregistered) {
				return false
			}
		}
	}
}

// JoinToken returns a token for new nodes, or for the named member to rejoin, and the address to
// join through. The token is empty unless the cluster manages its own certificates.
func (cm *Manager) JoinToken(ctx context.Context, member string) (token, join string, err error) {
	of, err := cm.directoryOf(member)
	if err != nil {
		return "", "", err
	}
	join = cm.Peers.Advertised()
	switch k := cm.Cluster.Keys(); {
	case k == nil || k.Foreign:
		return "", join, nil
	case k.Signs():
		return cm.newToken(k.Signer, of), join, nil
	}
	b, err := cm.Cluster.Call(ctx, peer.ToDirectory(cm.Raft.Leader().ID), methodToken, []byte(of))
	return string(b), join, err
}

// directoryOf resolves an operator's argument: a broker ID or a directory ID.
func (cm *Manager) directoryOf(name string) (id.DirectoryID, error) {
	v, d := cm.Raft.View(), id.DirectoryID(name)
	if number, err := strconv.ParseInt(name, 10, 32); err == nil {
		if b, known := v.Broker(id.BrokerID(number)); known {
			return b.Directory, nil
		}
	}
	if _, known := v.BrokerByDirectory(d); name == "" || known || cm.directoryInUse(d) {
		return d, nil
	}
	return "", fmt.Errorf("unknown broker or data directory %q: "+
		"use the directory.id in meta.properties of the node that is rejoining. "+
		"A new node needs no --for", name)
}

func (cm *Manager) handleToken(_ context.Context, p peer.Peer, of []byte) ([]byte, error) {
	if !p.Certified || !peers.IsMember(cm.Raft.View(), p.Directory) {
		return nil, errors.New("only cluster members can request join tokens")
	}
	k := cm.Cluster.Keys()
	if k == nil || !k.Signs() {
		return nil, errors.New(cm.noSigner())
	}
	return []byte(cm.newToken(k.Signer, id.DirectoryID(of))), nil
}
