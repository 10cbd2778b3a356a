package classic

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The join phase lasts from Prepare, which sets g.Rebalance, until PutApplied sees the new generation applied.
// The coordinator calls Complete after each event in between. g.Members are those of the current generation,
// g.Joins the parked JoinGroups, and g.Everyone is both together. A draft (g.Edit) is the group's next row in the
// metadata, and a put is its proposal. c.Others stands for any ZooKeeper-based consumers in the same group.

// Resume restarts a rebalance that an earlier coordinator recorded in the row.
func (c *Protocol) Resume(g *group.Group) {
	if g.Rebalance == nil && g.Row != nil && g.Row.State == state.GroupPreparing {
		c.Prepare(g, "failover", "resuming a rebalance started by the previous coordinator")
	}
}

// Prepare starts a rebalance, during which heartbeats return REBALANCE_IN_PROGRESS. If one is
// already in progress, it keeps its cause.
func (c *Protocol) Prepare(g *group.Group, cause, text string) {
	if g.Rebalance != nil {
		return
	}
	c.failSyncs(g, kerr.RebalanceInProgress)
	g.SyncBy, g.UnusedAt = core.Never, core.Never
	if g.Draft != nil {
		g.Draft.Assigns = false
	}
	g.Rebalance = &group.Rebalance{Cause: cause, Text: text, Began: c.Now}
	for _, m := range g.Members() {
		g.Rebalance.Before = append(g.Rebalance.Before, m.ID)
	}
	for _, j := range g.Arrived() {
		g.Rebalance.WaitedFor = j.Member.ID
	}
	timeout := group.LongestRebalanceTimeout(g.Everyone())
	g.Rebalance.Ends = c.At(c.Now + timeout)
	if len(g.Members()) == 0 && c.Config.InitialDelay > 0 {
		first := min(c.Config.InitialDelay, timeout)
		g.Rebalance.InInitialDelay = true
		g.Rebalance.DelayEnds, g.Rebalance.DelayLeft = c.At(c.Now+first), timeout-first
	}
}

// advanceInitialDelay runs the initial delay (DelayedInitialRebalance) and reports whether it is over. As in Kafka,
// it extends the delay if a member has joined meanwhile, as far as the rebalance timeout allows.
func (c *Protocol) advanceInitialDelay(r *group.Rebalance) bool {
	switch {
	case !r.InInitialDelay:
		return true
	case c.Now < r.DelayEnds:
		return false
	case r.JoinedDuringDelay && r.DelayLeft > 0:
		d := min(c.Config.InitialDelay, r.DelayLeft)
		r.JoinedDuringDelay, r.DelayEnds, r.DelayLeft = false, c.At(c.Now+d), r.DelayLeft-d
		return false
	}
	r.InInitialDelay = false
	c.At(r.Ends)
	return true
}

// Complete drafts the next generation once all members have joined or the rebalance has timed out.
func (c *Protocol) Complete(g *group.Group) {
	r := g.Rebalance
	first := r.InInitialDelay // the initial rebalance does not wait for pending member IDs
	if !c.advanceInitialDelay(r) {
		return
	}
	awaited := func(m *state.Member) bool { return g.Joins[m.ID] == nil }
	allJoined := len(g.Joins) >= len(g.Members()) && (first || g.Pending() == 0) && !slices.ContainsFunc(g.Members(), awaited)
	if !allJoined && c.Now < r.Ends {
		return
	}
	for _, m := range slices.Clone(g.Members()) {
		if g.Joins[m.ID] == nil && m.Instance == "" { // static members keep their place until their session ends
			c.drop(g, m.ID, kerr.UnknownMemberID)
			g.Edit().Remove(m.ID)
			r.WaitedFor = m.ID + " (timed out)"
		}
	}
	members, arrived := g.Everyone(), g.Arrived()
	switch {
	case len(members) == 0:
		// Everybody has left. If there is a draft, an empty generation follows below.
		if len(g.Members()) == 0 && g.Draft == nil {
			g.Rebalance = nil // the member that triggered it has left
			c.WatchUnused(g)
			return
		}
	case len(arrived) == 0:
		// Only absent static members remain, and none can lead. Wait until one returns or their sessions end.
		r.Ends = c.At(c.Now + max(group.LongestRebalanceTimeout(members), time.Second))
		return
	case len(g.Members()) == 0 &&
		arrived[0].ProtocolType() == "consumer" &&
		c.Others.Assigns(g.Name): // now a mixed group, which has no leader
		c.RefuseAll(g, kerr.RebalanceInProgress)
		return
	case arrived[0].ProtocolType() == "consumer" && c.Others.Refusal(g.Name) != "":
		// The group's ZooKeeper-based consumers rule out Kafka-protocol members.
		c.RefuseAll(g, kerr.InconsistentGroupProtocol)
		return
	}
	d := g.Edit()
	d.Completes = true
	d.Record = c.record(g, members)
	d.Row.Members = members
	d.Row.State, d.Row.Generation = state.GroupCompleting, d.Record.Generation
	if len(members) == 0 {
		return
	}
	d.Row.Consumer, d.Row.Subscribed, d.Row.Streams = false, 0, nil
	d.Row.ProtocolType = arrived[0].ProtocolType()
	d.Row.Protocol, _ = Vote(members)
	if g.Joins[d.Row.Leader] == nil {
		d.Row.Leader = arrived[0].Member.ID
	}
}

// record builds the history entry for a generation.
func (c *Protocol) record(g *group.Group, members []*state.Member) *statepb.Rebalance {
	r := &statepb.Rebalance{
		Generation: g.Highest + 1,
		Cause:      g.Rebalance.Cause,
		Text:       g.Rebalance.Text,
		Before:     int32(len(g.Rebalance.Before)),
		After:      int32(len(members)),
		WaitedMs:   (c.Now - g.Rebalance.Began).Milliseconds(),
		WaitedFor:  state.Clip(g.Rebalance.WaitedFor),
	}
	before := map[string]bool{}
	for _, id := range g.Rebalance.Before {
		before[id] = true
	}
	for _, m := range members {
		if !before[m.ID] {
			r.Joined = group.Listed(r.Joined, m.ID)
		}
		delete(before, m.ID)
	}
	for _, id := range g.Rebalance.Before {
		if before[id] {
			r.Left = group.Listed(r.Left, id)
		}
	}
	return r
}

// RefuseAll ends a rebalance that cannot be completed.
func (c *Protocol) RefuseAll(g *group.Group, e *kerr.Error) {
	for _, j := range g.Arrived() {
		c.Fail(j.Request, e)
		delete(g.Joins, j.Member.ID)
		if g.Member(j.Member.ID) != nil {
			c.StartSession(g, j.Member.ID, group.Milliseconds(j.Member.SessionMs))
		} else {
			delete(g.Sessions, j.Member.ID)
		}
	}
	c.failSyncs(g, e)
	g.Rebalance, g.Retries = nil, 0
}

// Remove removes a member, fails its parked requests and starts a rebalance.
func (c *Protocol) Remove(g *group.Group, m *state.Member, cause, text string) {
	c.drop(g, m.ID, kerr.UnknownMemberID)
	if g.Member(m.ID) == nil {
		return
	}
	c.Prepare(g, cause, text)
	g.Edit().Remove(m.ID)
}

// Leave handles LeaveGroup for a current, joining or pending member.
func (c *Protocol) Leave(g *group.Group, member string, reason *string) *kerr.Error {
	m := g.Member(member)
	if j := g.Joins[member]; m == nil && j != nil {
		m = j.Member
	}
	switch {
	case g.Sessions[member] == nil:
		return kerr.UnknownMemberID
	case m == nil: // a pending member ID
		delete(g.Sessions, member)
		return nil
	}
	c.Remove(g, m, "leave", fmt.Sprintf("%s left%s", group.MemberText(m), group.ReasonText(reason)))
	return nil
}

// Expire removes members whose session or SyncGroup deadline has passed.
func (c *Protocol) Expire(g *group.Group) {
	for _, s := range g.Sessions { // clear timers left over from a downgrade
		s.RevokeBy, s.JoinBy, s.SyncBy = core.Never, core.Never, core.Never
	}
	for _, id := range g.DueSessions(c.Now) {
		m := g.Member(id)
		if m == nil {
			delete(g.Sessions, id)
			continue
		}
		c.Remove(g, m, "session", fmt.Sprintf("%s sent no heartbeat for %s", group.MemberText(m), group.Milliseconds(m.SessionMs)))
	}
	if c.Now >= g.SyncBy {
		g.SyncBy = core.Never
		for _, m := range g.Unsynced() {
			c.Remove(g, m, "sync",
				fmt.Sprintf("%s did not send SyncGroup within %s", group.MemberText(m), group.Milliseconds(m.RebalanceMs)))
		}
	}
}

// PutGroup proposes a draft.
func (c *Protocol) PutGroup(g *group.Group, d *group.Draft) {
	row := &d.Row
	// As in Kafka, becoming empty starts a generation.
	if len(row.Members) == 0 {
		row.State, row.Protocol, row.Leader = state.GroupEmpty, "", ""
		row.Generation = g.Highest + 1
		if d.Record == nil && g.Rebalance != nil {
			d.Record = c.record(g, nil)
		}
	}
	// The row records the unfinished rebalance, so that the next coordinator resumes it.
	if g.Rebalance != nil && !d.Completes && len(row.Members) > 0 {
		row.State = state.GroupPreparing
	}
	c.PutRow(g, d, &statepb.PutGroup{ProtocolType: row.ProtocolType, Leader: row.Leader})
}

// PutApplied handles an applied put. If it completed the join phase, the JoinGroup responses are sent.
func (c *Protocol) PutApplied(g *group.Group, p *group.Put) {
	switch {
	case p.Completes:
		g.Rebalance = nil
		joined := map[string]bool{}
		for _, j := range g.Arrived() {
			joined[j.Member.ID] = true
			delete(g.Joins, j.Member.ID)
			c.StartSession(g, j.Member.ID, group.Milliseconds(j.Member.SessionMs))
			c.Do(core.Action{Request: j.Request.ID, Answer: Joined(g.Row, j.Member.ID, j.Version)})
		}
		c.Adopt(g) // members that disconnected while the put was in flight
		g.SyncBy = core.Never
		if g.Row.State == state.GroupCompleting {
			c.AwaitSyncs(g, joined)
		}
	case p.Assigns && len(g.Unsynced()) == 0:
		g.SyncBy = core.Never
	}
}
