package zookeeper

import (
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// waitedClaim is the age at which a parked claim becomes evidence of its member's assignor. A
// younger claim may stem from the previous generation.
const waitedClaim = time.Second

// claimsStalled reports whether an incomplete generation has claims, but no recent one. They then
// count as evidence of the assignor.
func (c *Groups) claimsStalled(g *group) bool {
	return g.row != nil && !g.row.Complete && g.claimedBy != "" && g.claimedAt+waitedClaim <= c.Now
}

// Claims returns the claims from which the consumers' assignor can be inferred: those granted in a
// complete or stalled generation, and those parked for at least waitedClaim.
func (c *Groups) Claims(group string, row *state.Legacy) (granted, waiting []predict.Claim) {
	g := c.groups[group]
	if row.Complete || g != nil && g.number == row.Number && c.claimsStalled(g) {
		c.View.GroupOwners(group, func(topic, name string, z *state.Znode) {
			if n, ok := state.ParsePartition(name); ok && z.Stat.Czxid > row.Zxid {
				granted = append(granted, predict.Claim{Topic: topic, Partition: n, Thread: string(z.Data)})
			}
		})
	}
	if g != nil {
		for _, h := range g.claims {
			if h.since+waitedClaim <= c.Now && h.partition >= 0 {
				waiting = append(waiting, predict.Claim{Topic: h.topic, Partition: h.partition, Thread: string(h.req.Command.GetClaimOwner().GetData())})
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
	for _, h := range g.claims {
		if h.since+waitedClaim <= c.Now {
			waiting++
		}
	}
	if row, ok := c.View.Legacy(group); ok && row.Complete || c.claimsStalled(g) {
		granted = g.granted
	}
	return granted, waiting
}

// Claiming reports whether Claims may soon return more evidence.
func (c *Groups) Claiming(group string) bool {
	g := c.groups[group]
	return g != nil && (len(g.claims) > 0 || c.claimsStalled(g))
}

// Recount recomputes a group's unclaimed partitions after the placeholders' share changed.
func (c *Groups) Recount(group string) {
	if g := c.groups[group]; g != nil {
		c.countMissing(g)
		c.turn(g)
	}
}

// LookAgain makes the group's next turn recheck all parked requests.
func (c *Groups) LookAgain(group string) {
	if g := c.groups[group]; g != nil {
		g.all = true
	}
}
