package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/restore"
	"github.com/barnabas-mq/barnabas/transfer/backup/round"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// leader holds the services of one Raft term.
type leader struct {
	ctx      context.Context // ends with the term
	term     id.Term
	views    state.Source
	proposer Proposer
	store    store.Store
	rounds   *round.Leader
	restores *restore.Service
}

// Run backs the cluster up and serves Handle while this node leads. ctx must end with the term.
func (a *Archive) Run(ctx context.Context, term id.Term) {
	set, view := a.cfg.Settings, a.cfg.Views.View
	location := set.Store.Location.String()
	l := &leader{ctx: ctx, term: term, views: a.cfg.Views, proposer: a.cfg.Proposer, store: a.store}
	l.rounds = round.New(round.Config{
		Store: a.store, Location: location, View: view, Propose: l.propose, Upload: a.upload, Log: a.cfg.Log,
		Interval: set.Interval, Retention: set.Retention, DeleteDelay: set.DeleteDelay, Started: a.started, Date: a.cfg.Date,
	})
	l.restores = &restore.Service{
		Store: a.store, Location: location, View: view, Propose: l.propose, TakeOver: l.rounds.TakeOver, Downloads: a.downloads,
		PlaceReplicas: a.cfg.PlaceReplicas, MaxPartitions: a.cfg.MaxPartitions,
	}
	a.leader.Store(l)
	defer a.leader.CompareAndSwap(l, nil)
	l.rounds.Run(ctx)
}

// propose commits a command of any size. It waits for the outcome even if ctx ends, because a
// restore that was applied late could reference a point that has expired meanwhile.
func (l *leader) propose(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var settled []state.Settled
	done := make(chan error, 1)
	l.proposer.ProposeAllInTerm(l.term, []*statepb.Command{l.proposer.Sign(ctx, c)}, func(_, _ int, rs []state.Settled, err error) {
		settled = rs
		done <- err
	})
	select {
	case <-l.ctx.Done():
	case err := <-done:
		switch {
		case errors.Is(err, state.ErrTooLarge):
			return nil, err
		case err != nil:
			return nil, fmt.Errorf("%w: %w", backupapi.ErrUnavailable, err)
		case settled[0].Result.Code != statepb.Code_STALE_TERM:
			return settled[0].Result, nil
		}
	}
	return nil, backupapi.ErrUnavailable
}
