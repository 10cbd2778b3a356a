package zookeeper

import (
	"github.com/barnabas-mq/barnabas/groupcoord/internal/sticky"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Range puts equal partition numbers of similar topics on one member, and round-robin evens out the
// members' totals. Applications rely on either, and a registration does not name its assignor, so it
// is inferred from claims. If members disagree, range wins: breaking its property gives wrong results,
// and not just uneven load.

var (
	onlyRange      = predict.Range.Only()
	onlyRoundRobin = predict.AnyAssignor &^ onlyRange
)

// decided reports whether a set of assignors tells range from round-robin.
func decided(a predict.Assignors) bool { return a == onlyRange || a&onlyRange == 0 }

// inferAssignor updates g.assignors. It returns false if the choice matters and is still open, in which
// case the claims of a shared generation will show it.
func (c *Groups) inferAssignor(g *group) bool {
	if config, ok := c.View.Config(state.GroupConfigs, g.name); ok {
		value, _ := config.Get(state.LegacyAssignor)
		if set, ok := map[string]predict.Assignors{"range": onlyRange, "roundrobin": onlyRoundRobin}[value]; ok {
			g.assignors = set
			return true
		}
	}
	if len(g.want.topics) < 2 || !sticky.Copartitioned(c.subscribers(g), c.partitions(g)) {
		return true
	}
	switch {
	case !g.hasPublishedMember():
	case g.row.HasViews():
		if len(g.why) > 0 || !decided(g.assignors) { // a new coordinator alone must move nothing
			c.inferFromViews(g)
		}
	case g.disputed:
		g.assignors = onlyRange
	case g.settled:
		timedOut := len(g.missing) > 0 && c.Now-g.began >= CompleteWithin && len(g.why) == 0
		if shown := predict.Assignors(c.others.Assignors(g.name)); decided(shown) {
			g.assignors = shown
		} else if timedOut {
			g.assignors = onlyRange
		}
	}
	return decided(g.assignors) || g.keepsViewMembers() && c.rangeIsTolerable(g)
}

// rangeIsTolerable reports whether treating the members as range members at most doubles the largest share.
// Leaving the views for a new topic would make them rebalance twice, so the inference can then wait for a
// join or leave.
func (c *Groups) rangeIsTolerable(g *group) bool {
	largestShare := func(copartition bool) (largest int) {
		for _, target := range sticky.Assign(c.subscribers(g), c.partitions(g), copartition) {
			largest = max(largest, count(target, func(state.TopicIDPartition) bool { return true }))
		}
		return largest
	}
	return largestShare(true) <= 2*largestShare(false)
}

// inferFromViews examines how members with several streams have spread their partitions over them.
func (c *Groups) inferFromViews(g *group) {
	roundRobin, unknown := false, false
	for _, memberID := range g.want.members {
		view := g.row.ViewOf(memberID)
		if view == nil {
			continue
		}
		var claims []predict.Claim
		partitions, streams := map[string][]int32{}, map[string]int{}
		view.Assigned.Each(func(p state.TopicIDPartition, _ int32) {
			t, exists := c.View.TopicByID(p.Topic)
			if !exists {
				return
			}
			partitions[t.Name] = append(partitions[t.Name], p.Partition)
			if n := g.streams[memberID][t.Name]; n > 0 {
				streams[t.Name] = n
			}
			if z := c.View.ClaimOf(g.name, memberID, p); z != nil && z.Stat.Czxid > view.Changed {
				claims = append(claims, predict.Claim{Topic: t.Name, Partition: p.Partition, Thread: string(z.Data)})
			}
		})
		shown := predict.AnyAssignor
		if view.Changed != 0 { // otherwise its claims stem from the shared view
			shown, _ = shown.Learn([]predict.Member{{ID: memberID, Streams: streams}}, partitions, claims)
		}
		if shown == onlyRange {
			g.assignors = onlyRange
			return
		}
		roundRobin = roundRobin || decided(shown)
		unknown = unknown || !decided(shown) && len(view.Assigned) > 0
	}
	if mayStillUseRange := unknown && g.assignors == onlyRange; roundRobin && !mayStillUseRange {
		g.assignors = onlyRoundRobin
	}
}

// claimsSettled reports whether the owner znodes are the result of the published, shared generation.
// Outdated claims can complete it early, and their member then claims again.
func (c *Groups) claimsSettled(g *group) bool {
	if g.row == nil || !g.row.Complete || g.row.Coordinated {
		return false
	}
	if quietAt := g.claimedAt + GaveUpAfter; g.mayBeOutdated && c.Now < quietAt {
		g.wake(quietAt)
		return false
	}
	return true
}

// noteDispute records that a claim in the shared view lost against one of the same generation, which
// means that the members' assignors disagree. Such a generation never completes by itself. If either
// claim may be outdated, the member must lose the same partition in a second attempt.
func (c *Groups) noteDispute(g *group, h *parked) {
	owner := c.View.Holding(g.name, h.topic, h.partition).Owner
	if g.streams == nil || g.row == nil || owner == nil || owner.Stat.Session() == h.session || owner.Stat.Czxid <= g.row.Zxid {
		return
	}
	lost := strayClaim{takenKey: takenKey{h.group, h.topic, h.partition}, session: h.session}
	if !g.mayBeOutdated || g.lostClaims[lost] {
		g.disputed, g.stale = true, true
	}
	if g.lostClaims == nil {
		g.lostClaims = map[strayClaim]bool{}
	}
	g.lostClaims[lost] = true
}
