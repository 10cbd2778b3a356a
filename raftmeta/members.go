package raftmeta

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Member is one server of the Raft configuration.
type Member struct {
	Server
	Voter bool
}

// Members is the newest Raft configuration that this node knows; it may not be committed yet. nil
// before Start and after Stop.
func (n *Node) Members() []Member {
	i := n.inst.Load()
	if i == nil {
		return nil
	}
	f := i.r.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	var ms []Member
	for _, s := range f.Configuration().Servers {
		ms = append(ms, Member{Server{id.DirectoryID(s.ID), string(s.Address)}, s.Suffrage == raft.Voter})
	}
	return ms
}

// AddVoter makes the server a voter; on the leader only.
func (n *Node) AddVoter(ctx context.Context, s Server) error {
	future := n.inst.Load().r.AddVoter(raft.ServerID(s.ID), raft.ServerAddress(s.Addr), 0, memberTimeout)
	return awaitAsLeader(ctx, future, "add voter "+string(s.ID))
}

// AddNonvoter adds a non-voter, or updates a member's address without taking its vote; on the leader
// only.
func (n *Node) AddNonvoter(ctx context.Context, s Server) error {
	future := n.inst.Load().r.AddNonvoter(raft.ServerID(s.ID), raft.ServerAddress(s.Addr), 0, memberTimeout)
	return awaitAsLeader(ctx, future, "add follower "+string(s.ID))
}

// RemoveServer takes the server out of the configuration; on the leader only.
func (n *Node) RemoveServer(ctx context.Context, d id.DirectoryID) error {
	return awaitAsLeader(ctx, n.inst.Load().r.RemoveServer(raft.ServerID(d), 0, memberTimeout), "remove "+string(d))
}

// RevokeVote makes a voter a non-voter; on the leader only.
func (n *Node) RevokeVote(ctx context.Context, d id.DirectoryID) error {
	return awaitAsLeader(ctx, n.inst.Load().r.DemoteVoter(raft.ServerID(d), 0, memberTimeout), "revoke the vote of "+string(d))
}

// awaitAsLeader waits for a membership change or a transfer, and maps Raft's ErrNotLeader to this package's.
func awaitAsLeader(ctx context.Context, f raft.Future, what string) error {
	err := wait(ctx, f, what)
	if errors.Is(err, raft.ErrNotLeader) {
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	}
	return err
}

// votersOf returns the voters of the latest configuration, or nil after shutdown.
func votersOf(r *raft.Raft) (ds []id.DirectoryID) {
	f := r.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	for _, s := range f.Configuration().Servers {
		if s.Suffrage == raft.Voter {
			ds = append(ds, id.DirectoryID(s.ID))
		}
	}
	return ds
}

// rank counts the surviving voters whose ids are below this node's. The result is a plain count, typed as a
// factor for a duration.
func (n *Node) rank(dead id.DirectoryID) (k time.Duration) {
	for _, m := range n.Members() {
		if m.Voter && m.ID != dead && m.ID < n.cfg.ID {
			k++
		}
	}
	return k
}
