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

// lead is this node's work while it is the Raft leader: it founds the state if there is none, says who leads, and runs
// the controller and the group coordinator. It returns when ctx, the term, has ended.
func (n *node) lead(ctx context.Context, term id.Term) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { n.quorum.Run(ctx) }) // first: this node registers only if it is to go on leading
	if !n.bootstrapState(ctx, term) || !n.announce(ctx, term) {
		return
	}
	wg.Go(func() { n.groups.Run(ctx, term) })
	wg.Go(func() { n.controller.Run(ctx, term) })
	wg.Go(func() { n.deleteTokens(ctx) })
	wg.Go(func() { n.runMirrors(ctx, term) })
}

// deleteTokens deletes delegation tokens that have expired. They let nobody in before that either.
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
		for path, version := range old { // what fails is tried again next time
			_, _ = n.raft.Propose(ctx, &statepb.Command{Body: &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{Path: path, Version: version}}})
		}
	}
}

// found puts the first command into an empty log; false when the term ended.
func (n *node) bootstrapState(ctx context.Context, term id.Term) bool {
	if n.raft.View().ClusterID() != "" {
		return true
	}
	return n.proposeInTerm(ctx, term, &statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: n.clusterID(), Level: state.MaxLevel}}})
}

// announce waits until this node is a broker and puts it into /controller.
func (n *node) announce(ctx context.Context, term id.Term) bool {
	select {
	case <-ctx.Done():
		return false
	case <-n.registered:
	}
	self, _ := n.selfEpoch()
	return n.proposeInTerm(ctx, term, &statepb.Command{Body: &statepb.Command_TermStarted{TermStarted: &statepb.TermStarted{Broker: int32(self)}}})
}

// decide proposes a command of this term until it is in the log; false when the term ended.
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

// clusterID is the id given beforehand (dev), or one made now.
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
