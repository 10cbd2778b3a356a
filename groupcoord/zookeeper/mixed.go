package zookeeper

import (
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// In a mixed group with the shared view, the coordinator must predict which partitions the consumers leave to
// the placeholders. That depends on their assignor, which only their claims reveal. This file reports those
// claims to package coordinator, and lets it wake a group when its prediction changes.

// claimsHavePaused reports whether an incomplete generation has claims, but no recent one. They then
// count as evidence of the assignor.
func (gn *generation) claimsHavePaused() bool {
	if gn.row == nil || gn.row.Complete {
		return false
	}
	hasClaims := gn.claimedBy != ""
	return hasClaims && gn.claimedAt+claimsQuiet <= gn.Now
}

// Claims returns the claims from which the consumers' assignor can be inferred: those granted in a
// generation that is complete or whose claims have paused, and those parked for at least claimsQuiet.
// A younger one may stem from the previous generation.
func (c *Groups) Claims(group string, row *state.ZooKeeperGroup) (granted, waiting []predict.Claim) {
	g := c.groups[group]
	tracksRow := g != nil && g.gen.number == row.Number
	havePaused := tracksRow && g.gen.claimsHavePaused()
	if row.Complete || havePaused {
		c.View.GroupOwners(group, func(topic, name string, z *state.Znode) {
			if n, ok := state.ParsePartition(name); ok && z.Stat.Czxid > row.Zxid {
				granted = append(granted, predict.Claim{Topic: topic, Partition: n, Thread: string(z.Data)})
			}
		})
	}
	if g != nil {
		for _, h := range g.requests.claims {
			if h.since+claimsQuiet <= c.Now {
				thread := string(h.req.Command.GetClaimOwner().GetData())
				waiting = append(waiting, predict.Claim{Topic: h.topic, Partition: h.partition, Thread: thread})
			}
		}
	}
	return granted, waiting
}

// CountClaims returns counters with which callers cheaply detect a change in Claims.
func (c *Groups) CountClaims(group string) (granted, waiting int) {
	g := c.groups[group]
	if g == nil {
		return 0, 0
	}
	for _, h := range g.requests.claims {
		if h.since+claimsQuiet <= c.Now {
			waiting++
		}
	}
	row, ok := c.View.ZooKeeperGroup(group)
	isComplete := ok && row.Complete
	if isComplete || g.gen.claimsHavePaused() {
		granted = g.gen.granted
	}
	return granted, waiting
}

// Claiming reports whether Claims may soon return more evidence.
func (c *Groups) Claiming(group string) bool {
	g := c.groups[group]
	if g == nil {
		return false
	}
	return len(g.requests.claims) > 0 || g.gen.claimsHavePaused()
}

// Recount recomputes a group's unclaimed partitions after the placeholders' share changed.
func (c *Groups) Recount(group string) {
	if g := c.groups[group]; g != nil {
		g.gen.countMissing()
		c.evaluate(g)
	}
}

// RecheckRequests makes the group's next evaluation recheck all parked requests.
func (c *Groups) RecheckRequests(group string) {
	if g := c.groups[group]; g != nil {
		g.sched.recheckAll()
	}
}
