package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/node/control"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	// methodJoin asks the Raft leader, through any member, to add the caller to the cluster. The
	// payload is the RegisterBroker command that the caller will propose.
	methodJoin = "node.join"
	// joinPause is the delay between attempts to join.
	joinPause = 500 * time.Millisecond
)

// join obtains a certificate if necessary, and joins the cluster through the nodes in
// barnabas.join. Initial voters and directories that have registered before need not join.
func (n *node) join(ctx context.Context) error {
	if err := n.certify(ctx); err != nil {
		return err
	}
	if len(n.cfg.Join) == 0 || len(n.cfg.Voters) > 0 || n.dir.clusterID() != "" {
		return nil
	}
	reg, err := n.registration()
	if err != nil {
		return err
	}
	me, err := proto.Marshal(reg)
	if err != nil {
		return err
	}
	for !n.votes() { // `cluster init` may make it the first voter meanwhile
		alone := true
		for _, seed := range n.cfg.Join {
			err := n.joinThrough(ctx, seed, me)
			if errors.Is(err, cluster.ErrSelf) {
				continue // one configuration for all nodes
			}
			alone = false
			switch {
			case err == nil:
				n.joinProblem.note("")
				n.log.Info("joined the cluster", "through", seed, "cluster", n.cluster.Self().ClusterID)
				return nil
			case cluster.CodeOf(err) == control.CodeNotTakenIn:
				return fmt.Errorf("the cluster rejected this node: %w", err)
			case ctx.Err() != nil:
				return nil
			}
			n.joinProblem.note(fmt.Sprintf("failed to join the cluster through %s: %v", seed, err))
		}
		if alone {
			n.joinProblem.note("barnabas.join lists only this node: run `barnabas cluster init` here if it is the first of its cluster, or list another node")
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(joinPause):
		}
	}
	n.joinProblem.note("")
	return nil
}

// votes reports whether this node is a voter.
func (n *node) votes() bool {
	return slices.ContainsFunc(n.raft.Members(), func(m raftmeta.Member) bool { return m.Voter && m.ID == n.dir.Directory })
}

func (n *node) joinThrough(ctx context.Context, seed string, me []byte) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	peer, err := n.cluster.Probe(ctx, cluster.ToAddr(seed))
	if err != nil {
		return err
	}
	if peer.ClusterID == "" {
		return fmt.Errorf("%s belongs to no cluster yet: run `barnabas cluster init` there", seed)
	}
	if err := n.dial(ctx, peer.Directory, peer.Addr); err != nil {
		return fmt.Errorf("%s is unreachable at its advertised address %s: %w: correct cluster.advertised.listener there (if it is not set, advertised.listeners) or check the network",
			seed, peer.Addr, err)
	}
	n.cluster.SetClusterID(peer.ClusterID) // to accept the leader's Raft streams
	_, err = n.cluster.Call(ctx, cluster.ToAddr(seed), methodJoin, me)
	return err
}

// handleJoin serves methodJoin on the Raft leader, and forwards it elsewhere.
func (n *node) handleJoin(ctx context.Context, _ cluster.Peer, payload []byte) ([]byte, error) {
	switch lead := n.raft.Leader(); lead.ID {
	case "":
		return nil, &cluster.Error{Code: cluster.CodeNotLeader, Message: "no Raft leader is known: retry"}
	case n.dir.Directory:
		reg := new(statepb.RegisterBroker)
		if err := proto.Unmarshal(payload, reg); err != nil || reg.DirectoryId == "" {
			return nil, fmt.Errorf("malformed request to join: %w", err)
		}
		return nil, n.quorum.Join(ctx, reg)
	default:
		return n.cluster.Call(ctx, cluster.ToDirectory(lead.ID), methodJoin, payload)
	}
}
