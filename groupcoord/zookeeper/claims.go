package zookeeper

import (
	"bytes"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A claim is the creation of an owner znode. One that meets another owner waits for the release, because
// a refusal costs a JVM consumer one of four attempts and all that it has claimed so far.

// claimTries bounds how often a claim that looked free and was refused is proposed again.
const claimTries = 5

// claim holds the claims of libraries that back off after a refusal. wvanbergen/kafka retries every
// second instead, and a hold would block the other partitions that share its session.
func (c *Groups) claim(g *group, h *parked) {
	c.refresh(g)
	member, _ := c.View.MemberOf(h.session, g.name)
	h.reg, h.until = g.regs[member], c.deadline(h, ClaimBound)
	if !c.holdsClaim(g, h) {
		c.proposeRequest(h)
		return
	}
	c.park(&g.claims, h)
	c.turn(g)
}

func (c *Groups) holdsClaim(g *group, h *parked) bool {
	return h.partition >= 0 && h.reg.ok && h.reg.reg.Dialect != state.DialectWvanbergen && c.View.GateOn(g.name, state.GateClaim)
}

func (c *Groups) claimSettled(g *group, h *parked, res *statepb.Result) {
	g.markPartitionDue(state.OwnersTopic(h.topic), h.partition)
	if res.Code == statepb.Code_NODE_EXISTS && h.req.Repeat {
		if path, own := ownClaim(c.View, h.req.Command); own {
			res = &statepb.Result{Index: res.Index, Zxid: int64(c.View.ZXID()), Path: path}
		}
	}
	if res.Code == statepb.Code_NODE_EXISTS && h.tries < claimTries {
		if _, waits := c.blocked(g, h); waits {
			h.tries++
			c.park(&g.claims, h)
			return
		}
	}
	c.checkConformance(g, h, res.Code == statepb.Code_NODE_EXISTS)
	switch res.Code {
	case statepb.Code_OK:
		delete(g.failed, h.session)
	case statepb.Code_NODE_EXISTS:
		c.claimFailed(g, h)
	}
	c.answer(g, h, res)
}

// ownClaim reports whether an earlier attempt of the same claim created the owner znode.
func ownClaim(v *state.View, cmd *statepb.Command) (path string, own bool) {
	c := cmd.GetClaimOwner()
	z, ok := v.Owner(c.Group, c.Topic, c.Name)
	session := cmd.GetOrigin().GetSession()
	own = ok && session != 0 && id.SessionID(z.Stat.EphemeralOwner) == id.SessionID(session) && bytes.Equal(z.Data, c.Data)
	return state.GroupDir(c.Group) + "/owners/" + c.Topic + "/" + c.Name, own
}

// blocked reports whether a claim must wait, and for which session (0: not for a session).
func (c *Groups) blocked(g *group, h *parked) (by id.SessionID, waits bool) {
	if !c.holdsClaim(g, h) {
		return 0, false
	}
	topic := state.OwnersTopic(h.topic)
	if g.row.HasViews() { // a partition in the member's view is free, and any other will not become so
		_, staged := c.View.OffsetStaged(g.name, topic, h.partition)
		return 0, staged
	}
	if has := c.View.Holding(g.name, topic, h.partition); has.ByMember() || has.Reserved != nil {
		return 0, true
	}
	if owner, ok := c.View.Owner(g.name, h.topic, h.req.Command.GetClaimOwner().Name); ok {
		by = owner.Stat.Session()
		// If both claims follow the same member list, the assignors disagree and no release will come.
		disputed := !g.overlaps && g.row != nil && !g.row.Complete && owner.Stat.Czxid > g.row.Zxid
		return by, by != 0 && by != h.session && !disputed
	}
	_, staged := c.View.OffsetStaged(g.name, topic, h.partition) // the member would read an undecided offset
	return 0, staged
}

// turnClaims grants what is free, the oldest claim first, and refuses what has waited too long.
func (c *Groups) turnClaims(g *group) {
	for _, h := range slices.Clone(g.claims) {
		if h.until <= c.Now {
			h.due = true
		}
		if !g.takeDue(h, &c.Cost) {
			c.wakeForClaim(g, h)
			continue
		}
		by, waits := c.blocked(g, h)
		taken := c.isTaken(g.name, h.topic, h.partition)
		if !waits && !taken {
			g.dropClaim(h)
			c.stopWaiting(h)
			c.proposeRequest(h)
			continue
		}
		if by != 0 {
			c.limitHandover(g, h)
		}
		if h.until <= c.Now && c.abortFor(g, h, &statepb.OwnedPartition{Topic: state.OwnersTopic(h.topic), Partition: h.partition}) {
			continue
		}
		if h.until <= c.Now {
			c.refuseClaim(g, h, "the partition was not released in time")
			continue
		}
		c.wakeForClaim(g, h)
		h.waited = true
	}
}

// abortFor aborts the transactions with pending offsets for the given partitions, at most once per
// timed-out request, and reports whether it did. Their producers are members that have lost the
// partitions, so partitions that still have an owner are skipped.
func (c *Groups) abortFor(g *group, h *parked, of ...*statepb.OwnedPartition) bool {
	if h.aborts {
		return false
	}
	ended := map[string]bool{}
	for _, p := range of {
		has := c.View.Holding(g.name, p.Topic, p.Partition)
		t, staged := c.View.OffsetStaged(g.name, p.Topic, p.Partition)
		if !staged || ended[t.ID] || has.ByMember() || has.Owner != nil || has.Reserved != nil {
			continue
		}
		ended[t.ID] = true
		c.Propose(t.Abort())
	}
	if len(ended) == 0 {
		return false
	}
	h.aborts, h.until = true, c.Now+abortBound
	g.wake(h.until)
	return true
}

// wakeForClaim schedules a turn for the claim's deadline, and for when it becomes evidence of its
// member's assignor (see waitedClaim).
func (c *Groups) wakeForClaim(g *group, h *parked) {
	g.wake(h.until)
	if evidenceAt := h.since + waitedClaim; evidenceAt > c.Now {
		g.wake(evidenceAt)
	}
}

// isTaken reports whether another claim of a partition is under way.
func (c *Groups) isTaken(group, topic string, partition int32) bool {
	return c.taken[takenKey{group, topic, partition}] > 0
}

func (g *group) dropClaim(h *parked) bool {
	i := slices.Index(g.claims, h)
	if i >= 0 {
		g.claims = slices.Delete(g.claims, i, i+1)
	}
	return i >= 0
}

// refuseClaim responds with NODE_EXISTS, as ZooKeeper would have done immediately.
func (c *Groups) refuseClaim(g *group, h *parked, why string) {
	if !g.dropClaim(h) {
		return
	}
	if member, ok := c.View.MemberOf(h.session, g.name); ok && h.reg.reg.Pattern != "static" && !c.others.Share(g.name) && c.View.Holding(g.name, h.topic, h.partition).ByMember() {
		c.ExplainRefusal(g.name, member, "its topic filter matches a topic of the group's Kafka-protocol members: to share that topic, use a filter in RE2 syntax")
	}
	c.claimFailed(g, h)
	c.answer(g, h, &statepb.Result{Code: statepb.Code_NODE_EXISTS, Text: why})
}
