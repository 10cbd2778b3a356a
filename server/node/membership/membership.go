// Package membership bootstraps or joins a cluster, and registers the node as a broker. See
// docs/dev/design/membership.md.
//
// A seed is an address in barnabas.join, and an initial voter a node in barnabas.voters. A blank or empty
// node has no Raft state. A contact is a cluster that has looked for a member at an empty node's address,
// which shows that the node may have lost its data. A withdrawn node has taken itself out of service
// (package health). Each registration gives the broker a new epoch.
//
// A directory that was copied or has lost its data must not vote under its old ID, so
// CheckNotDuplicate and AwaitVotingAllowed run before Raft starts. Join, AutoInit, SaveContact and
// Register then run concurrently, each in one goroutine.
package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/node/certs"
	"github.com/barnabas-mq/barnabas/server/node/control"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
	"github.com/barnabas-mq/barnabas/server/node/drift"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// Deps holds the dependencies of Manager.
type Deps struct {
	Config     config.Config
	Log        *slog.Logger
	Dir        *datadir.Dir
	Cluster    *peer.Cluster
	Raft       *raftmeta.Node
	Parts      *partition.Manager
	Authorizer *authorizer.Authorizer // nil if authorization is disabled
	Quorum     *control.Quorum
	Access     *admin.Access // the admin port's access control, or nil
	Life       *lifecycle.State
	Peers      *peers.Network
	Certs      *certs.Manager
	Drift      *drift.Service
}

// Manager makes this node a member of a cluster and keeps it registered.
type Manager struct {
	Deps
	open     chan struct{} // closed when the replicas may be opened
	openOnce sync.Once
	waiting  atomic.Bool // for a higher feature level (level.go)

	bootstrapID     string      // ID of the cluster if this node bootstraps one; immutable
	bootstrapMu     sync.Mutex  // serializes InitCluster
	autoInitialized atomic.Bool // Config.Init took effect in this run

	initialUser lifecycle.Problem // set until CreateInitialUser has finished
}

// New registers RPC handlers, so it must be called before the cluster port starts.
func New(d Deps) *Manager {
	mm := &Manager{Deps: d, open: make(chan struct{}), bootstrapID: cmp.Or(d.Config.ClusterID, datadir.NewUUID())}
	mm.Cluster.HandleOpen(methodJoin, mm.handleJoin)
	mm.Cluster.Handle(methodKnows, mm.handleKnows)
	mm.Cluster.HandleOpen(methodEmpty, mm.handleEmpty)
	if d.Config.InitialUser != "" {
		mm.initialUser.Set("the initial user has not been created yet")
	}
	return mm
}

// methodJoin asks the Raft leader, through any member, to add the caller to the cluster. The
// payload is the RegisterBroker command that the caller will propose.
const methodJoin = "node.join"

// Join obtains a certificate if necessary, and joins the cluster through the nodes in
// barnabas.join. Initial voters and directories that have registered before need not join.
func (mm *Manager) Join(ctx context.Context) error {
	if err := mm.Certs.Obtain(ctx); err != nil {
		return err
	}
	if len(mm.Config.Join) == 0 || len(mm.Config.Voters) > 0 || mm.Dir.ClusterID() != "" {
		return nil
	}
	reg, err := mm.registerCommand()
	if err != nil {
		return err
	}
	reg.MinLevel = state.MinLevel // it may join at any level, and then waits (level.go)
	me, err := proto.Marshal(reg)
	if err != nil {
		return err
	}
	for !mm.Peers.IsVoter() { // `cluster init` may make it the first voter meanwhile
		alone := true
		for _, seed := range mm.Config.Join {
			err := mm.joinThrough(ctx, seed, me)
			if errors.Is(err, peer.ErrSelf) {
				continue // one configuration for all nodes
			}
			alone = false
			switch {
			case err == nil:
				mm.Life.JoinProblem.Set("")
				mm.Log.Info("joined the cluster", "through", seed, "cluster", mm.Cluster.Self().ClusterID)
				return nil
			case errors.Is(err, drift.ErrNewDefaults):
				return err
			case peer.CodeOf(err) == control.CodeNotTakenIn:
				return fmt.Errorf("the cluster rejected this node: %w", err)
			case ctx.Err() != nil:
				return nil
			}
			mm.Life.JoinProblem.Set(fmt.Sprintf("failed to join the cluster through %s: %v", seed, err))
		}
		if alone {
			mm.Life.JoinProblem.Set("barnabas.join lists only this node: " +
				"run `barnabas cluster init` here if it is the first of its cluster, or list another node")
		}
		if !clock.Sleep(ctx, peers.JoinPause) {
			return nil
		}
	}
	mm.Life.JoinProblem.Set("")
	return nil
}

func (mm *Manager) joinThrough(ctx context.Context, seed string, me []byte) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	remote, err := mm.Cluster.Probe(ctx, peer.ToAddr(seed))
	if err != nil {
		return err
	}
	if remote.ClusterID == "" {
		return fmt.Errorf("%s belongs to no cluster yet: run `barnabas cluster init` there", seed)
	}
	if err := mm.Peers.Dial(ctx, remote.Directory, remote.Addr); err != nil {
		return fmt.Errorf("%s is unreachable at its advertised address %s: %w: "+
			"correct cluster.advertised.listener there (if it is not set, advertised.listeners) or check the network",
			seed, remote.Addr, err)
	}
	mm.Cluster.SetClusterID(remote.ClusterID) // to accept the leader's Raft streams
	// This rejects a node whose settings would admit clients or delete data that every member's would not. It
	// returns drift.ErrNewDefaults if the node must first restart with the defaults that a migrated cluster kept
	// from Kafka.
	if err := mm.Drift.CheckJoin(ctx, seed); err != nil {
		return err
	}
	_, err = mm.Cluster.Call(ctx, peer.ToAddr(seed), methodJoin, me)
	return err
}

// handleJoin serves methodJoin on the Raft leader, and forwards it elsewhere.
func (mm *Manager) handleJoin(ctx context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	switch lead := mm.Raft.Leader(); lead.ID {
	case "":
		if mm.isEmpty() {
			return nil, &peer.Error{
				Code:    peer.CodeNotLeader,
				Message: "that node belongs to no cluster yet: if all nodes are new, run `barnabas cluster init` on one of them",
			}
		}
		return nil, &peer.Error{Code: peer.CodeNotLeader, Message: "no Raft leader is known: retry"}
	case mm.Dir.Directory:
		reg, err := parseJoin(payload)
		if err != nil {
			return nil, err
		}
		return nil, mm.Quorum.Join(ctx, reg)
	default:
		return mm.Cluster.Call(ctx, peer.ToDirectory(lead.ID), methodJoin, payload)
	}
}

func parseJoin(payload []byte) (*statepb.RegisterBroker, error) {
	reg := new(statepb.RegisterBroker)
	if err := proto.Unmarshal(payload, reg); err != nil {
		return nil, fmt.Errorf("malformed request to join: %w", err)
	}
	if reg.DirectoryId == "" {
		return nil, errors.New("malformed request to join: no directory ID")
	}
	return reg, nil
}
