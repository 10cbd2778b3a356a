package node

import (
	"context"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/broker/delegation"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// lead runs while this node is the Raft leader; ctx ends with the term. It bootstraps the metadata
// if necessary, announces the controller, and runs the leader-only components.
func (n *node) lead(ctx context.Context, term id.Term) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { n.quorum.Run(ctx) }) // first: registration may depend on whether this node stays leader
	if !n.bootstrapState(ctx, term) || !n.announce(ctx, term) {
		return
	}
	wg.Go(func() { n.groups.Run(ctx, term) })
	wg.Go(func() { n.controller.Run(ctx, term) })
	wg.Go(func() { n.deleteTokens(ctx) })
	wg.Go(func() { n.runMirrors(ctx, term) })
}

// deleteTokens periodically deletes expired delegation tokens. Authentication rejects them even
// before that.
func (n *node) deleteTokens(ctx context.Context) {
	for n.cfg.Delegation.Key != "" {
		select {
		case <-ctx.Done():
			return
		case <-time.After(n.cfg.Delegation.Delete):
		}
		now, old := time.Now().UnixMilli(), map[string]int32{}
		delegation.Each(n.raft.View(), func(t delegation.Token, version int32) {
			if t.Expired(now) {
				old[delegation.Path(t.ID)] = version
			}
		})
		for path, version := range old { // failures are retried in the next round
			_, _ = n.raft.Propose(ctx, &statepb.Command{Body: &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{Path: path, Version: version}}})
		}
	}
}

// bootstrapState proposes Bootstrap if the metadata is empty. It returns false if the term ended.
func (n *node) bootstrapState(ctx context.Context, term id.Term) bool {
	if n.raft.View().ClusterID() != "" {
		return true
	}
	return n.proposeInTerm(ctx, term, &statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: n.clusterID(), Level: state.MaxLevel}}})
}

// announce waits for this node's registration, then publishes it as the controller.
func (n *node) announce(ctx context.Context, term id.Term) bool {
	select {
	case <-ctx.Done():
		return false
	case <-n.registered:
	}
	self, _ := n.selfEpoch()
	return n.proposeInTerm(ctx, term, &statepb.Command{Body: &statepb.Command_TermStarted{TermStarted: &statepb.TermStarted{Broker: int32(self)}}})
}

// proposeInTerm retries a command until it is committed. It returns false if the term ended.
func (n *node) proposeInTerm(ctx context.Context, term id.Term, cmd *statepb.Command) bool {
	for ctx.Err() == nil {
		res, err := n.raft.ProposeInTerm(ctx, term, cmd)
		if err == nil && res.Code != statepb.Code_STALE_TERM {
			if res.Code != statepb.Code_OK {
				n.log.Error("controller command was rejected", "term", term, "command", cmd.Body, "why", res.Text)
			}
			return true
		}
		n.log.Debug("retrying a controller command", "term", term, "error", err)
		select {
		case <-ctx.Done():
		case <-time.After(registerPause):
		}
	}
	return false
}

// clusterID returns the ID to bootstrap with: the configured one, or one generated on first use.
func (n *node) clusterID() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.foundID == "" {
		if n.foundID = n.cfg.ClusterID; n.foundID == "" {
			n.foundID = newUUID()
		}
	}
	return n.foundID
}
