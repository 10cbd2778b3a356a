package certs

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// CA rotation: the Raft leader distributes the new CA certificate, reissues the node certificates,
// and then drops the old CA. Each step completes on all live nodes before the next begins, so any
// two always trust each other. A failed step leaves a working cluster, and a retry starts over.

const (
	// methodRecertify asks the Raft leader to rotate the CA.
	methodRecertify = "node.recertify"
	// methodPrepare asks a member to generate a key pair and return the public key.
	methodPrepare = "node.prepare"
	// methodGrant sends a member a certGrant to install.
	methodGrant = "node.grant"

	recertifyLimit = 25 * time.Second
)

// Recertify rotates the cluster's CA, or enables TLS in a cluster without certificates. It returns
// the nodes that were down and missed the change.
func (cm *Manager) Recertify(ctx context.Context) (away []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, recertifyLimit)
	defer cancel()
	if cm.Config.Certificate != "" {
		return nil, errors.New("node certificates are managed externally (cluster.certificate): replace those files")
	}
	lead := cm.Raft.Leader().ID
	if lead == "" {
		return nil, errors.New("no Raft leader is known: retry")
	}
	answer, err := cm.Cluster.Call(ctx, peer.ToDirectory(lead), methodRecertify, nil)
	if err != nil {
		return nil, fmt.Errorf("the Raft leader: %w", err)
	}
	err = json.Unmarshal(answer, &away)
	return away, err
}

func (cm *Manager) handleRecertify(ctx context.Context, _ peer.Peer, _ []byte) ([]byte, error) {
	if !cm.rotationMu.TryLock() {
		return nil, errors.New("a certificate rotation is already in progress")
	}
	defer cm.rotationMu.Unlock()
	// Finish the rotation even if the caller disconnects.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recertifyLimit)
	defer cancel()
	if _, err := cm.Raft.Prover.Prove(ctx); err != nil {
		return nil, err
	}
	members, away := cm.recipients()
	// Change nothing unless all members respond.
	if err := cm.forEachMember(ctx, members, func(ctx context.Context, m peers.Member) error {
		_, err := cm.Cluster.Call(ctx, peer.ToDirectory(m.Directory), methodPrepare, nil)
		return err
	}); err != nil {
		return nil, err
	}
	next, err := trust.NewAuthority(cm.Cluster.Self().ClusterID)
	if err != nil {
		return nil, err
	}

	// Step 1: all members trust the new CA besides the old ones. A cluster without certificates skips this.
	old := cm.Cluster.Keys()
	both := []*x509.Certificate{next.Certificate} // the new CA, followed by the old ones
	plain := trust.PlainSpoken
	if old != nil {
		plain = old.Plain
		both = append(both, old.Authorities...) // several if the last rotation was interrupted
		cm.Log.Info("rotating the cluster CA: distributing the new CA certificate")
		if err := cm.forEachMember(ctx, members, func(ctx context.Context, m peers.Member) error {
			return cm.sendGrant(ctx, m, certGrant{Authorities: append(raws(old.Authorities), next.Certificate.Raw), Plain: plain})
		}); err != nil {
			return nil, err
		}
	}

	// Step 2: each member gets a certificate from the new CA. This node signs them and goes first, because
	// the others may send it requests immediately.
	var self, others []peers.Member
	for _, m := range members {
		if m.Directory == cm.Dir.Directory {
			self = append(self, m)
		} else {
			others = append(others, m)
		}
	}
	certify := func(ctx context.Context, m peers.Member) error {
		return cm.certifyMember(ctx, m, next, certGrant{Authorities: raws(both), Plain: plain})
	}
	if err := cm.forEachMember(ctx, self, certify); err != nil {
		return nil, err
	}
	if err := cm.saveSigner(next); err != nil {
		return nil, err
	}
	if err := cm.forEachMember(ctx, others, certify); err != nil {
		return nil, err
	}

	// Step 3: the members drop the old CAs. If plaintext is in use, all stop sending it before any refuses it.
	last := []trust.Plain{trust.PlainRefused}
	if plain != trust.PlainRefused {
		last = []trust.Plain{trust.PlainTaken, trust.PlainRefused}
	}
	for _, plain := range last {
		if err := cm.forEachMember(ctx, members, func(ctx context.Context, m peers.Member) error {
			return cm.sendGrant(ctx, m, certGrant{Authorities: raws(both[:1]), Plain: plain})
		}); err != nil {
			return nil, err
		}
	}

	// Step 4: the voters get the key of the new CA.
	if err := cm.forEachMember(ctx, members, func(ctx context.Context, m peers.Member) error {
		if !m.Votes {
			return nil
		}
		return cm.SendCAKey(ctx, m.Directory)
	}); err != nil {
		return nil, err
	}
	cm.Log.Info("all nodes have certificates from the new CA", "fingerprint", trust.Fingerprint(next.Certificate), "away", away)
	return json.Marshal(away)
}

// recipients returns the live members and the names of those that are down, unless unregistered.
func (cm *Manager) recipients() (live []peers.Member, away []string) {
	v := cm.Raft.View()
	away = []string{}
	for _, m := range cm.Raft.Members() {
		r := peers.Member{Addr: m.Addr,
			Directory: m.ID,
			Broker:    id.NoBroker,
			Votes:     m.Voter}
		b, known := v.BrokerByDirectory(m.ID)
		if known {
			r.Broker = b.ID
		}
		if known && b.Liveness == state.Live {
			live = append(live, r)
		} else if !known || b.Liveness != state.Unregistered {
			away = append(away, r.Name())
		}
	}
	return live, away
}

// forEachMember runs step for all members concurrently. The error names those that failed.
func (cm *Manager) forEachMember(ctx context.Context, members []peers.Member, step func(context.Context, peers.Member) error) error {
	errs := make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, keysLimit)
			defer cancel()
			err := step(ctx, m)
			if err != nil {
				errs[i] = fmt.Errorf("%s: %w", m.Name(), err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (cm *Manager) certifyMember(ctx context.Context, m peers.Member, by *trust.Authority, g certGrant) error {
	raw, err := cm.Cluster.Call(ctx, peer.ToDirectory(m.Directory), methodPrepare, nil)
	if err != nil {
		return err
	}
	public, err := x509.ParsePKIXPublicKey(raw)
	if err != nil {
		return err
	}
	own, err := by.Sign(public, m.Directory, cm.Raft.View().Index(), cm.Date.Now())
	if err != nil {
		return err
	}
	g.Own = own.Raw
	return cm.sendGrant(ctx, m, g)
}

func (cm *Manager) sendGrant(ctx context.Context, m peers.Member, g certGrant) error {
	g.ClusterID, g.Secret = cm.Cluster.Self().ClusterID, cm.Cluster.Keys().Secret()
	b, err := json.Marshal(g)
	if err != nil {
		return err
	}
	_, err = cm.Cluster.Call(ctx, peer.ToDirectory(m.Directory), methodGrant, b)
	return err
}

func (cm *Manager) handlePrepare(_ context.Context, p peer.Peer, _ []byte) ([]byte, error) {
	if err := cm.checkFromLeader(p); err != nil {
		return nil, err
	}
	if !p.Certified && cm.Cluster.Keys() != nil {
		return nil, errors.New("it has a certificate, but the Raft leader has none: " +
			"restart the leader so that another node takes over, then retry")
	}
	key, err := trust.NewKey()
	if err != nil {
		return nil, err
	}
	cm.keysMu.Lock()
	cm.nextKey = key
	cm.keysMu.Unlock()
	return x509.MarshalPKIXPublicKey(key.Public())
}

func (cm *Manager) handleGrant(_ context.Context, p peer.Peer, payload []byte) ([]byte, error) {
	if err := cm.checkFromLeader(p); err != nil {
		return nil, err
	}
	var g certGrant
	if err := json.Unmarshal(payload, &g); err != nil {
		return nil, fmt.Errorf("malformed grant: %w", err)
	}
	cm.keysMu.Lock()
	defer cm.keysMu.Unlock()
	return nil, cm.applyGrantLocked(g, cm.nextKey)
}

// checkFromLeader fails unless p is the Raft leader and the cluster manages this node's
// certificate.
func (cm *Manager) checkFromLeader(p peer.Peer) error {
	if cm.Config.Certificate != "" {
		return errors.New("its certificates are managed externally (cluster.certificate), unlike those of the other nodes")
	}
	if lead := cm.Raft.Leader().ID; lead != p.Directory {
		return &peer.Error{Code: peer.CodeNotLeader, Message: fmt.Sprintf("the Raft leader is %s here, not %s", lead, p.Directory)}
	}
	return nil
}
