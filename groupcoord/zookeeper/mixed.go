package zookeeper

import (
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// waitedClaim is from when on a parked claim tells how its member computes. Before, it may come from the view before.
const waitedClaim = time.Second

// claimsTell reports whether what was claimed in a generation that is being claimed still tells how its consumers compute: nothing was for a
// while.
func (c *Groups) claimsStalled(g *group) bool {
	return g.row != nil && !g.row.Complete && g.claimedBy != "" && g.claimedAt+waitedClaim <= c.Now
}

// Claims are those that tell how the consumers of a group compute: what was granted in a generation that is complete, or in which nobody has
// claimed for a while, and what has waited long.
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

// CountClaims is equal as long as Claims are.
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

// Claiming reports whether claims may soon tell more than they do.
func (c *Groups) Claiming(group string) bool {
	g := c.groups[group]
	return g != nil && (len(g.claims) > 0 || c.claimsStalled(g))
}

// Recount has a group's claims counted anew: other partitions fall to placeholders.
func (c *Groups) Recount(group string) {
	if g := c.groups[group]; g != nil {
		c.countMissing(g)
		c.turn(g)
	}
}

// LookAgain has all that waits in a group looked at in its next turn.
func (c *Groups) LookAgain(group string) {
	if g := c.groups[group]; g != nil {
		g.all = true
	}
}
