package zookeeper

import (
	"github.com/barnabas-mq/barnabas/groupcoord/internal/sticky"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/id"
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

// inferAssignor updates assignors. It returns false if the choice matters and is still open, in which
// case the claims of a shared generation will show it.
func (md *mode) inferAssignor(changed bool) bool {
	if config, ok := md.View.Config(state.GroupConfigs, md.name); ok {
		value, _ := config.Get(state.LegacyAssignor)
		if set, ok := map[string]predict.Assignors{"range": onlyRange, "roundrobin": onlyRoundRobin}[value]; ok {
			md.assignors = set
			return true
		}
	}
	if len(md.live.want.topics) < 2 || !sticky.Copartitioned(md.subscribers(), md.live.partitions()) {
		return true
	}
	switch {
	case !md.gen.hasPublishedMember():
	case md.gen.row.HasViews():
		if changed || !decided(md.assignors) { // a new coordinator alone must move nothing
			md.inferFromViews()
		}
	case md.gen.disputed:
		md.assignors = onlyRange
	case md.settled:
		// A generation that was completed early never times out. Otherwise any later evaluation would
		// change the mode, even one for a topic that the members may not see.
		timedOut := len(md.gen.missing) > 0 && !md.gen.mayStayUnclaimed && md.Now-md.gen.began >= CompleteWithin && !changed
		if shown := predict.Assignors(md.others.Assignors(md.name)); decided(shown) {
			md.assignors = shown
		} else if timedOut {
			md.assignors = onlyRange
		}
	}
	return decided(md.assignors) || md.gen.keepsViewMembers() && md.rangeIsTolerable()
}

// rangeIsTolerable reports whether treating the members as range members at most doubles the largest share.
// Leaving the views for a new topic would make them rebalance twice, so the inference can then wait for a
// join or leave.
func (md *mode) rangeIsTolerable() bool {
	largestShare := func(copartition bool) (largest int) {
		for _, target := range sticky.Assign(md.subscribers(), md.live.partitions(), copartition) {
			largest = max(largest, count(target, func(state.TopicIDPartition) bool { return true }))
		}
		return largest
	}
	return largestShare(true) <= 2*largestShare(false)
}

// inferFromViews examines how members with several streams have spread their partitions over them.
func (md *mode) inferFromViews() {
	roundRobin, unknown := false, false
	for _, memberID := range md.live.want.members {
		view := md.gen.row.ViewOf(memberID)
		if view == nil {
			continue
		}
		var claims []predict.Claim
		partitions, streams := map[string][]int32{}, map[string]int{}
		view.Assigned.Each(func(p state.TopicIDPartition, _ int32) {
			t, exists := md.View.TopicByID(p.Topic)
			if !exists {
				return
			}
			partitions[t.Name] = append(partitions[t.Name], p.Partition)
			if n := md.streams[memberID][t.Name]; n > 0 {
				streams[t.Name] = n
			}
			if z := md.View.ClaimOf(md.name, memberID, p); z != nil && z.Stat.Czxid > view.Changed {
				claims = append(claims, predict.Claim{Topic: t.Name, Partition: p.Partition, Thread: string(z.Data)})
			}
		})
		shown := predict.AnyAssignor
		if view.Changed != 0 { // otherwise its claims stem from the shared view
			shown, _ = shown.Learn([]predict.Member{{ID: memberID, Streams: streams}}, partitions, claims)
		}
		if shown == onlyRange {
			md.assignors = onlyRange
			return
		}
		roundRobin = roundRobin || decided(shown)
		unknown = unknown || !decided(shown) && len(view.Assigned) > 0
	}
	if mayStillUseRange := unknown && md.assignors == onlyRange; roundRobin && !mayStillUseRange {
		md.assignors = onlyRoundRobin
	}
}

// subscribers returns the assignor's input for the wanted members, without their current partitions.
func (md *mode) subscribers() []sticky.Member {
	members := make([]sticky.Member, len(md.live.want.members))
	shared := map[uintptr]map[id.TopicID]int{} // equal subscriptions share a map, as in md.streams
	for i, memberID := range md.live.want.members {
		subscription := identity(md.streams[memberID])
		if members[i].Streams = shared[subscription]; members[i].Streams != nil {
			continue
		}
		members[i].Streams = map[id.TopicID]int{}
		shared[subscription] = members[i].Streams
		for name, streams := range md.streams[memberID] {
			if t, ok := md.View.Topic(name); ok {
				members[i].Streams[t.ID] = streams
			}
		}
	}
	return members
}
