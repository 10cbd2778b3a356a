package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/node/certs"
)

// An empty node cannot tell whether it is new or a member that lost its data. It therefore does not
// bootstrap a cluster while it knows of a peer that may belong to one.

const contactPollInterval = 200 * time.Millisecond

// contact describes the cluster that has looked for a member here in this run, or returns "".
// SoughtBy is the last member that dialed this address and expected another data directory.
func (mm *Manager) contact() string {
	if p, ok := mm.Cluster.SoughtBy(); ok {
		return fmt.Sprintf("cluster %.22q at %.260q", p.ClusterID, p.Addr) // unauthenticated input
	}
	return ""
}

// SaveContact makes an empty node remember a contact, because it may restart while that cluster is down.
func (mm *Manager) SaveContact(ctx context.Context) error {
	for !mm.Life.WasMember && len(mm.Raft.Members()) == 0 {
		if contact := mm.contact(); contact != "" {
			if err := vfs.WriteFileAtomic(mm.Dir.FS, mm.Dir.ContactFile(), []byte(contact)); err != nil {
				mm.Log.Warn("failed to record that a cluster expects a member here", "error", err)
			}
			return nil
		}
		if !clock.Sleep(ctx, contactPollInterval) {
			return nil
		}
	}
	return nil
}

// LostData explains that a cluster expects a member in place of this empty node, or returns "".
func (mm *Manager) LostData() string {
	contact := mm.contact()
	if contact == "" {
		saved, err := vfs.ReadFile(mm.Dir.FS, mm.Dir.ContactFile())
		if errors.Is(err, vfs.ErrNotExist) {
			return ""
		} else if err != nil {
			return "data directory: " + err.Error()
		}
		contact = string(saved)
	}
	return fmt.Sprintf("%s has a member at this address, but its data is not in %s: "+
		"mount or restore its data directory or, if that is permanently lost, "+
		"start this node with --replace, --node.id and the flags that `barnabas cluster token` prints there; "+
		"to create a new cluster here instead, stop the old cluster's nodes, run %s and restart this node",
		contact, mm.Dir.Path, shell.Barnabas("data set-aside", mm.Dir.ContactFile()).Code())
}

// methodEmpty succeeds only if the callee has never belonged to a cluster. Its handshake does not
// show that, because a cluster ID may be configured in advance. There is no payload.
const methodEmpty = "node.empty"

func (mm *Manager) handleEmpty(context.Context, peer.Peer, []byte) ([]byte, error) {
	if !mm.isEmpty() {
		return nil, adminapi.ErrInitialized
	}
	return nil, nil
}

// isEmpty reports whether this node is known to have no cluster, and to be expected by none.
func (mm *Manager) isEmpty() bool {
	select {
	case <-mm.Life.Started:
		has, err := mm.Raft.HasState()
		return err == nil && !has && !mm.Life.WasMember && mm.LostData() == ""
	default:
		return false
	}
}

func (mm *Manager) confirmsEmpty(ctx context.Context, seed string) bool {
	_, err := mm.Cluster.Call(ctx, peer.ToAddr(seed), methodEmpty, nil)
	return err == nil
}

// checkCanBootstrap fails if any known peer may already belong to a cluster.
func (mm *Manager) checkCanBootstrap(ctx context.Context) error {
	for _, seed := range mm.Config.Join {
		if seed == mm.Peers.Advertised() { // all nodes may share one list
			continue
		}
		switch remote, err := mm.Cluster.Probe(ctx, peer.ToAddr(seed)); {
		case errors.Is(err, peer.ErrSelf):
		case err != nil:
			return fmt.Errorf("this node is configured to join %s (barnabas.join), which may belong to a cluster already: "+
				"if the cluster is new, start all listed nodes first, or restart this one without barnabas.join (%w)", seed, err)
		case remote.ClusterID != "" && !mm.confirmsEmpty(ctx, seed):
			return fmt.Errorf("this node is configured to join %s (barnabas.join), which belongs to cluster %s already: "+
				"init is for the first node of a cluster",
				seed, remote.ClusterID)
		}
	}
	if lost := mm.LostData(); lost != "" {
		return errors.New(lost)
	}
	return nil
}

// initAfterHeartbeats is how many heartbeat timeouts an empty node waits before it initializes a cluster. If the node is a member
// that lost its data, a Raft leader or candidate dials its address within that time.
const initAfterHeartbeats = 3

// AutoInit implements Config.Init. When it declines, Unready reports why.
func (mm *Manager) AutoInit(ctx context.Context) error {
	if mm.Config.Init && len(mm.Raft.Members()) > 1 {
		mm.Log.Warn("--init would create a second cluster if this node lost its data while the others are down: " +
			"set barnabas.join to their addresses")
	}
	if !mm.Config.Init || mm.Life.WasMember || len(mm.Raft.Members()) > 0 {
		return nil
	}
	wait := initAfterHeartbeats * mm.Config.Failover.HeartbeatTimeout
	mm.Log.Info("initializing a new cluster unless an existing one contacts this node", "wait", wait)
	if !clock.Sleep(ctx, wait) {
		return nil
	}
	if len(mm.Raft.Members()) > 0 { // `cluster init` came first
		return nil
	}
	mm.autoInitialized.Store(true)
	clusterID, err := mm.InitCluster(ctx, "", "")
	if err != nil {
		mm.Log.Error("--init: no cluster was initialized", "error", err)
		return nil
	}
	mm.Log.Info("initialized a new cluster", "cluster", clusterID)
	return nil
}

// InitCluster bootstraps a cluster with this node as its first voter, waits until it serves
// clients, and returns the cluster ID. If user is not empty, it is created as the first user.
func (mm *Manager) InitCluster(ctx context.Context, user, password string) (string, error) {
	if user != "" && mm.Config.InitialUser != "" {
		return "", fmt.Errorf("barnabas.initial.user makes %s the first user: omit --user", mm.Config.InitialUser)
	}
	if a := mm.Authorizer; user != "" && a != nil && !a.Super(acl.Client{Principal: "User:" + user}) {
		return "", fmt.Errorf("user %s would have no permissions: add User:%s to super.users on each node and restart this one", user, user)
	}
	if err := mm.Life.Await(ctx, mm.Life.Started); err != nil {
		return "", fmt.Errorf("this node has not started yet (see its log): %w", err)
	}
	mm.bootstrapMu.Lock()
	defer mm.bootstrapMu.Unlock()
	hasRaftState, err := mm.Raft.HasState()
	switch {
	case err != nil:
		return "", err
	case hasRaftState && mm.autoInitialized.Load() && user == "" && mm.Access == nil:
		// Scripts run `cluster init` after starting a container. With authentication, the join
		// token in the response needs a permission.
		return mm.bootstrapID, nil
	case hasRaftState && user != "" && mm.LockedOut():
		// The cluster formed without this command. The caller is local but unauthenticated, so it
		// may add a user only while there is no other way in.
		err := mm.addFirstUser(ctx, user, password)
		if errors.Is(err, errHasUsers) {
			err = adminapi.ErrInitialized
		}
		return mm.Raft.View().ClusterID(), err
	case hasRaftState || mm.Dir.ClusterID() != "":
		return "", adminapi.ErrInitialized
	}
	if err := mm.checkCanBootstrap(ctx); err != nil {
		return "", err
	}
	if mm.Cluster.Keys() == nil && !mm.Config.InitWithoutCertificates {
		a, err := trust.NewAuthority(mm.bootstrapID)
		if err != nil {
			return "", err
		}
		k, err := certs.Bootstrap(mm.Dir, a, mm.Certs.Date.Now())
		if err != nil {
			return "", err
		}
		mm.Cluster.SetKeys(k)
	}
	if err := mm.Raft.Bootstrap([]raftmeta.Server{{ID: mm.Dir.Directory, Addr: mm.Peers.Advertised()}}); err != nil {
		return "", err
	}
	mm.Cluster.SetClusterID(mm.bootstrapID) // others may join from now on
	if user != "" {
		if err := mm.addFirstUser(context.WithoutCancel(ctx), user, password); err != nil { // the only way to authenticate
			return "", fmt.Errorf("cluster %s was created, but user %s was not: %w", mm.bootstrapID, user, err)
		}
	}
	_ = mm.Life.Await(ctx, mm.Life.Served) // on failure, Unready reports why
	return mm.bootstrapID, nil
}

// BootstrapState proposes Bootstrap if the metadata is empty. It returns false if the term ended.
func (mm *Manager) BootstrapState(ctx context.Context, term id.Term) bool {
	if mm.Raft.View().ClusterID() != "" {
		return true
	}
	level := max(cmp.Or(mm.Config.InitialLevel, mm.Life.Levels.Max), mm.Life.Levels.Min)
	return mm.proposeInTerm(ctx, term, &statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{
		ClusterId:   mm.bootstrapID,
		Level:       level,
		MemberViews: true,
	}}})
}

// Announce waits for this node's registration, then publishes it as the controller.
func (mm *Manager) Announce(ctx context.Context, term id.Term) bool {
	select {
	case <-ctx.Done():
		return false
	case <-mm.Life.Registered:
	}
	self, _ := mm.Life.BrokerEpoch()
	started := &statepb.TermStarted{Broker: int32(self)}
	return mm.proposeInTerm(ctx, term, &statepb.Command{Body: &statepb.Command_TermStarted{TermStarted: started}})
}

// proposeInTerm retries a command until it is committed. It returns false if the term ended.
func (mm *Manager) proposeInTerm(ctx context.Context, term id.Term, cmd *statepb.Command) bool {
	for ctx.Err() == nil {
		res, err := mm.Raft.Proposer.ProposeInTerm(ctx, term, cmd)
		if err == nil && res.Code != statepb.Code_STALE_TERM {
			if res.Code != statepb.Code_OK {
				mm.Log.Error("controller command was rejected", "term", term, "command", cmd.Body, "why", res.Text)
			}
			return true
		}
		mm.Log.Debug("retrying a controller command", "term", term, "error", err)
		clock.Sleep(ctx, registerPause)
	}
	return false
}
