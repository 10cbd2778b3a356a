package raftmeta

import (
	"context"

	"github.com/barnabas-mq/barnabas/raftmeta/author"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Sign returns a copy of c with the author of ctx if c is an administrative change, and otherwise c. The methods
// that propose under a context call it. A command that reaches the log in another way must be signed first.
//
// The author is part of Origin, where builds without the history ignore it, so it needs no feature level.
func (pr *Proposer) Sign(ctx context.Context, c *statepb.Command) *statepb.Command {
	source := author.Of(ctx)
	if source == nil || !pr.n.View().Administrative(c) {
		return c
	}
	return &statepb.Command{
		Version: c.Version, Level: c.Level, BrokerEpoch: c.BrokerEpoch, Seq: c.Seq, Seen: c.Seen, Term: c.Term, Judged: c.Judged, Body: c.Body,
		Origin: &statepb.Origin{
			Session: c.GetOrigin().GetSession(), AttachEpoch: c.GetOrigin().GetAttachEpoch(), Author: source.Author(), Run: pr.run,
		},
	}
}

// Signed reports whether this Proposer has signed the command that made a change. That holds on one node of the
// cluster, and not for entries that it replays after a restart.
func (pr *Proposer) Signed(r state.Recorded) bool { return r.Run == pr.run }
