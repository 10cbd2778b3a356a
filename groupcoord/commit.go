package groupcoord

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/raftmeta/term"
)

// ErrNotCoordinator says that a commit was not taken by this node's coordinator, or that its term ended before the outcome was known:
// the client is to look for the coordinator and to commit again.
var ErrNotCoordinator = errors.New("this node is not the group coordinator")

// Commit has this node's coordinator carry a commit out, once. Unlike Do it is never repeated at the next coordinator: a client that
// gave up waiting may have committed a later offset there, and the repeat would lower it. What was proposed in a term stands, if
// at all, before everything of the next term. It takes no longer than limit; a context for that would cost a tenth of what a commit
// costs the coordinator. Errors: ErrNotCoordinator; state.ErrTooLarge; ctx's, and context.DeadlineExceeded (outcome unknown).
func (c *Client) Commit(ctx context.Context, limit time.Duration, cmd *statepb.CommitOffsets) (*statepb.Result, error) {
	if c.cfg.Local == nil {
		return nil, ErrNotCoordinator
	}
	return c.cfg.Local.Commit(ctx, limit, cmd)
}

// Commit carries a commit out in the present term. It does not ask the coordinator, which has no say in it, but tells it. The local view
// shows the commit when it returns, since the entry was applied here.
func (d *Driver) Commit(ctx context.Context, limit time.Duration, cmd *statepb.CommitOffsets) (*statepb.Result, error) {
	t := d.terms.Term()
	if t == nil {
		return nil, ErrNotCoordinator
	}
	type outcome struct {
		res *statepb.Result
		err error
	}
	done := make(chan outcome, 1)          // nobody may be there any more
	group, member := cmd.Group, cmd.Member // cmd is the caller's again when this returns
	d.cfg.Proposer.ProposeAllInTerm(t.Number, []*statepb.Command{{Body: &statepb.Command_CommitOffsets{CommitOffsets: cmd}}},
		func(_, _ int, rs []state.Settled, err error) {
			if err != nil {
				d.cfg.Log.Debug("offset commit failed or its outcome is unknown", "term", t.Number, "group", group, "error", err)
				done <- outcome{err: err}
				return
			}
			notifyCommitted(t, group, member, rs[0].Result) // before the answer: what the client does next comes after it
			done <- outcome{res: rs[0].Result}
		})
	late := time.NewTimer(limit)
	defer late.Stop()
	select {
	case o := <-done:
		switch {
		case errors.Is(o.err, state.ErrTooLarge):
			return nil, o.err
		case o.err != nil, o.res.Code == statepb.Code_STALE_TERM:
			return nil, ErrNotCoordinator
		}
		return o.res, nil
	case <-late.C:
		return nil, context.DeadlineExceeded
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// committed tells the coordinator, if there is something in it for it; it has been given the entry already.
func notifyCommitted(t *term.Term[*service], group, member string, res *statepb.Result) {
	if member == "" && len(res.Parts) == 0 || res.Code == statepb.Code_STALE_TERM {
		return
	}
	t.Post(func(s *service, now time.Duration) {
		s.act(s.coordinator.Committed(s.view, group, member, res, now-s.start))
	})
}
