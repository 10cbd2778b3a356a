package group

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// In a consumer or streams group, a rebalance's history entry is proposed with the new epoch (Explain), and
// again with its duration once every member has reached that epoch (Converged). Group.Converging holds the
// entry in between.

// MemberText formats a member for logs and history.
func MemberText(m *state.Member) string {
	return fmt.Sprintf("member %s (%s)", state.Clip(m.ID), ClientText(m.Client, m.Host))
}

// ClientText formats a client for logs and history.
func ClientText(client, host string) string {
	return fmt.Sprintf("client %s at %s", state.Clip(client), host)
}

// ReasonText formats a client's join or leave reason (KIP-800) as a suffix.
func ReasonText(reason *string) string {
	if reason == nil || *reason == "" {
		return ""
	}
	return ": " + state.Clip(*reason)
}

// Listed appends id to ids, abbreviating the list after ten entries.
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

// RebalanceNote returns the log message for a rebalance.
func RebalanceNote(group string, r *statepb.Rebalance) *core.Note {
	return core.NewNote("group rebalanced",
		"group", group, "generation", r.Generation, "cause", r.Cause, "reason", r.Text, "before", r.Before,
		"after", r.After, "joined", r.Joined, "left", r.Left, "waited_ms", r.WaitedMs, "waited_for", r.WaitedFor)
}

// RebalanceCount returns the metrics event for a rebalance.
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

// Explain starts the history entry for the draft's new epoch. Converged completes it.
func (c *Groups) Explain(g *Group) {
	if old := g.Converging; old != nil {
		old.WaitedMs, old.WaitedFor = (c.Now - g.ConvergingSince).Milliseconds(), "interrupted by another rebalance"
		c.Do(core.Action{Note: RebalanceNote(g.Name, old), Count: RebalanceCount(g, old)})
	}
	g.Draft.Record = epochRecord(g, g.Draft)
	g.Draft.Record.Routine = g.Draft.NewEpoch.Routine && c.View.Level() >= state.GroupFieldsLevel
	g.ConvergingSince, g.Converging = c.Now, g.Draft.Record
	if len(g.Draft.Row.Members) == 0 {
		g.Converging = nil // no members to wait for
	}
}

// epochRecord builds the history entry for a new epoch.
func epochRecord(g *Group, d *Draft) *statepb.Rebalance {
	r := &statepb.Rebalance{
		Generation: d.Row.Generation,
		Cause:      d.NewEpoch.Cause,
		Text:       d.NewEpoch.Text,
		After:      int32(len(d.Row.Members)),
	}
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

// Converged completes the epoch's history entry if all members have reconciled. last is the member that just
// did. The group must have a draft, which then carries the entry.
func (c *Groups) Converged(g *Group, last string) {
	row := g.Current()
	if g.Converging == nil || g.Converging.Generation != row.Generation || !allReconciled(row) {
		return
	}
	g.Converging.WaitedMs, g.Converging.WaitedFor = (c.Now - g.ConvergingSince).Milliseconds(), state.Clip(last)
	g.Draft.Record, g.Converging = g.Converging, nil
}
