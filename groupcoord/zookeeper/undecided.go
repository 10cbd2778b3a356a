package zookeeper

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord/internal/sticky"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file decides when a group has member views although its assignor matters and is not known. It is then
// assigned as by range.
//
// The shared view would show the assignor, but it moves partitions to where that assignor wants them. If their
// owner is hung, a healthy member is refused, releases all that it has, and gives up. The group therefore leaves
// its member views only if range would break round-robin's promise, and returns to them if a member blocks the others.
//
// Round-robin promises even totals per member, and range equal partition numbers of similar topics on one member
// (assignor.go). The demand is the group's members and their topics' partition counts. A blockade is the state
// that isBlocked reports, and mode.wasBlocked remembers it until the demand changes.
//
// With member views, the coordinator shows each consumer only its own partitions. In the shared view, all read the
// same generation (gen.row), run their own assignor, and claim the result by creating owner znodes.

// mayAssumeRange reports whether the group gets member views before its assignor is known.
func (md *mode) mayAssumeRange() bool {
	switch {
	case md.wasBlocked:
		return true
	case !md.gen.row.HasMemberViews():
		return false // the claims are about to show the assignor
	case md.gen.row.KafkaSide().DecidesAssignor:
		return false // the targets are those of another assignor
	}
	return md.rangeIsEven()
}

// forgetBlockade lets the group try the shared view again once its members or topics have changed.
func (md *mode) forgetBlockade() {
	if md.wasBlocked && !md.gen.keepsDemand() {
		md.wasBlocked = false
	}
}

// rangeIsEven reports whether range gives the members the same totals as round-robin, and so keeps the
// promises of both.
func (md *mode) rangeIsEven() bool {
	members := md.subscribers()
	members = append(members, slices.Repeat([]sticky.Member{md.averageKafkaMember(members)}, md.kafkaMemberCount())...)
	totals := func(copartition bool) (totals []int) {
		for _, target := range sticky.Assign(members, md.live.partitions(), copartition) {
			totals = append(totals, count(target, func(state.TopicIDPartition) bool { return true }))
		}
		slices.Sort(totals)
		return totals
	}
	return slices.Equal(totals(true), totals(false))
}

// averageKafkaMember returns the assignor's input for a Kafka-protocol member that reads all shared topics.
func (md *mode) averageKafkaMember(consumers []sticky.Member) sticky.Member {
	streams := map[id.TopicID]int{}
	if md.kafkaMemberCount() == 0 {
		return sticky.Member{Streams: streams}
	}
	for _, name := range md.live.want.topics {
		t, exists := md.View.Topic(name)
		if exists && md.assignor.KafkaMembersRead(md.name, []string{name}) {
			streams[t.ID] = sticky.AverageStreams(consumers, t.ID)
		}
	}
	return sticky.Member{Streams: streams}
}

// assignorsOfBlockedClaims returns the assignors that explain the claims which a slow member has blocked.
func (md *mode) assignorsOfBlockedClaims() predict.Assignors {
	var members []predict.Member
	var placeholders []predict.Consumer
	for _, m := range md.gen.row.Members {
		if m.Placeholder {
			placeholders = append(placeholders, predict.Consumer{ID: m.ID, Registration: md.gen.published[m.ID].reg})
		} else {
			members = append(members, predict.Member{ID: m.ID, Streams: md.streams[m.ID]})
		}
	}
	standIns, err := predict.MembersOf(placeholders, md.live.want.topics)
	if err != nil {
		return predict.AnyAssignor // the list from which the members have computed their claims is not known
	}
	members = append(members, standIns...)
	partitions := map[string][]int32{}
	for _, t := range md.gen.row.Topics {
		partitions[t.Name] = md.gen.row.PartitionsOf(t)
	}
	claims := slices.Collect(maps.Values(md.gen.blockedClaims))
	fitting, _ := predict.AnyAssignor.Learn(members, partitions, claims)
	return fitting
}

// attemptsBeforeLast is one less than the default of rebalance.max.retries.
const attemptsBeforeLast = 3

// noteBlockedClaim records a claim that was refused because the owner has not released the partition.
func (gn *generation) noteBlockedClaim(h *parked) {
	if gn.blockedClaims == nil {
		gn.blockedClaims = map[claimKey]predict.Claim{}
		gn.blockedTimes = map[strayClaim]int{}
	}
	claim := strayClaim{claimKey: h.claimKey(), session: h.session}
	gn.blockedTimes[claim]++
	if gn.blockedTimes[claim] == attemptsBeforeLast {
		gn.live.invalidate()
	}
	thread := string(h.req.Command.GetClaimOwner().GetData())
	gn.blockedClaims[h.claimKey()] = predict.Claim{Topic: h.topic, Partition: h.partition, Thread: thread}
}

// isBlocked reports whether a member has kept its partitions until the shared generation has timed out. It need
// not wait for that if another member is about to give up, and the refused claims have shown the assignor.
func (md *mode) isBlocked() bool {
	gn := md.gen
	if len(gn.blockedClaims) == 0 || !gn.keepsDemand() {
		return false
	}
	hasTimedOut := gn.row.Complete && len(gn.missing) > 0
	if hasTimedOut {
		return true
	}
	lastAttemptDue := slices.Max(slices.Collect(maps.Values(gn.blockedTimes))) >= attemptsBeforeLast
	return lastAttemptDue && decided(md.assignorsOfBlockedClaims())
}

// keepsDemand reports whether the published generation has the wanted members, and all their partitions.
func (gn *generation) keepsDemand() bool {
	hasNewPartitions := func(name string) bool {
		published, _ := gn.row.Topic(name)
		t, exists := gn.View.Topic(name)
		return exists && t.Partitions != published.Partitions
	}
	wanted := gn.live.want
	consumers := slices.DeleteFunc(slices.Clone(gn.row.Members), func(m *state.Shown) bool { return m.Placeholder })
	keepsMembers := len(wanted.members) == len(consumers) && !slices.ContainsFunc(wanted.members, gn.isNewcomer)
	return keepsMembers && !slices.ContainsFunc(wanted.topics, hasNewPartitions)
}
