package groupcoord

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/raftmeta/term"
)

// ErrNotCoordinator means that this node is not the coordinator, or that its term ended before a
// commit's outcome was known. The client should rediscover the coordinator and retry.
var ErrNotCoordinator = errors.New("this node is not the group coordinator")

// Commit commits offsets through this node's coordinator. Unlike Do, it never retries at the next
// coordinator: a client that timed out may have committed a later offset there, which the retry
// would overwrite. A proposal is applied, if at all, before anything from the next term.
//
// limit is a timeout; deriving a context instead would add a tenth to a commit's cost. The errors
// are ErrNotCoordinator, state.ErrTooLarge, ctx's error and context.DeadlineExceeded. After the
// last two the outcome is unknown.
func (c *Client) Commit(ctx context.Context, limit time.Duration, cmd *statepb.CommitOffsets) (*statepb.Result, error) {
	if c.cfg.Local == nil {
		return nil, ErrNotCoordinator
	}
	return c.cfg.Local.commit(ctx, limit, c.cfg.Sign(ctx, &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: cmd}}))
}

// commit proposes an offset commit in the current term, and only notifies the coordinator of the
// result. On success the local view reflects the commit.
func (d *Driver) commit(ctx context.Context, limit time.Duration, c *statepb.Command) (*statepb.Result, error) {
	t := d.terms.Term()
	if t == nil {
		return nil, ErrNotCoordinator
	}
	type outcome struct {
		res *statepb.Result
		err error
	}
	cmd := c.GetCommitOffsets()
	done := make(chan outcome, 1)          // buffered: the caller may have returned
	group, member := cmd.Group, cmd.Member // the caller may reuse cmd after the return
	d.cfg.Proposer.ProposeAllInTerm(t.Number, []*statepb.Command{c},
		func(_, _ int, rs []state.Settled, err error) {
			if err != nil {
				d.cfg.Log.Debug("offset commit failed or its outcome is unknown", "term", t.Number, "group", group, "error", err)
				done <- outcome{err: err}
				return
			}
			notifyCommitted(t, group, member, rs[0].Result) // first, so that it precedes the client's next request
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

// notifyCommitted passes a relevant commit result to the coordinator, which has already received the applied
// entry. A result is relevant if it names a member, whose session the commit renews, or has results for
// single offsets (Parts), among which the coordinator counts the late ones.
func notifyCommitted(t *term.Term[*service], group, member string, res *statepb.Result) {
	if member == "" && len(res.Parts) == 0 || res.Code == statepb.Code_STALE_TERM {
		return
	}
	t.Post(func(s *service, now time.Duration) {
		s.act(s.coordinator.Committed(s.view, group, member, res, now-s.start))
	})
}
