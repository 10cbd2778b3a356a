package group

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// MemberText names a member for people.
func MemberText(m *state.Member) string {
	return fmt.Sprintf("member %s (%s)", state.Clip(m.ID), ClientText(m.Client, m.Host))
}

// ClientText names a client for people.
func ClientText(client, host string) string {
	return fmt.Sprintf("client %s at %s", state.Clip(client), host)
}

// ReasonText is what a client says of its reason, to be put behind a text.
func ReasonText(reason *string) string {
	if reason == nil || *reason == "" {
		return ""
	}
	return ": " + state.Clip(*reason)
}

// Listed bounds the lists of an explanation.
func Listed(ids []string, id string) []string {
	const most = 10
	switch {
	case len(ids) < most:
		return append(ids, state.Clip(id))
	case len(ids) == most:
		return append(ids, "...")
	}
	return ids
}

// RebalanceNote tells of a rebalance in the log.
func RebalanceNote(group string, r *statepb.Rebalance) *core.Note {
	return core.NewNote("group rebalanced", "group", group, "generation", r.Generation, "cause", r.Cause, "reason", r.Text, "before", r.Before,
		"after", r.After, "joined", r.Joined, "left", r.Left, "waited_ms", r.WaitedMs, "waited_for", r.WaitedFor)
}

// RebalanceCount is a rebalance for the metrics.
func RebalanceCount(g *Group, r *statepb.Rebalance) *core.Count {
	kind := "classic"
	switch {
	case g.Row != nil && g.Row.Consumer:
		kind = "consumer"
	case g.Row != nil && g.Row.Streams != nil:
		kind = "streams"
	case g.Row != nil && g.Row.Share:
		kind = "share"
	}
	return &core.Count{Kind: kind, Reason: r.Cause}
}

// Explain begins the explanation of the new epoch that the coordinator assigns in a draft. It is told to its end when all members have come to it.
func (c *Groups) Explain(g *Group) {
	if old := g.Converging; old != nil {
		old.WaitedMs, old.WaitedFor = (c.Now - g.ConvergingSince).Milliseconds(), "interrupted by another rebalance"
		c.Do(core.Action{Note: RebalanceNote(g.Name, old), Count: RebalanceCount(g, old)})
	}
	g.Draft.Record = epochRecord(g, g.Draft)
	if g.ConvergingSince, g.Converging = c.Now, g.Draft.Record; len(g.Draft.Row.Members) == 0 {
		g.Converging = nil // nobody is to come to it
	}
}

// planned explains a new epoch.
func epochRecord(g *Group, d *Draft) *statepb.Rebalance {
	r := &statepb.Rebalance{Generation: d.Row.Generation, Cause: d.NewEpoch.Cause, Text: d.NewEpoch.Text, After: int32(len(d.Row.Members))}
	if g.Row != nil {
		r.Before = int32(len(g.Row.Members))
		for _, m := range g.Row.Members {
			if d.Row.Member(m.ID) == nil {
				r.Left = Listed(r.Left, m.ID)
			}
		}
	}
	for _, m := range d.Row.Members {
		if g.Row.Member(m.ID) == nil {
			r.Joined = Listed(r.Joined, m.ID)
		}
	}
	return r
}

// Converged tells the explanation of an epoch to its end when the last member has come to it.
func (c *Groups) Converged(g *Group, last string) {
	row := g.Current()
	if g.Converging == nil || g.Converging.Generation != row.Generation || !allReconciled(row) {
		return
	}
	g.Converging.WaitedMs, g.Converging.WaitedFor = (c.Now - g.ConvergingSince).Milliseconds(), state.Clip(last)
	g.Draft.Record, g.Converging = g.Converging, nil
}
