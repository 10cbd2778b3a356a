package sticky

import (
	"cmp"
	"math"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Rebalance is like Assign, but moves partitions only to newcomers. Any other member may be hung without
// anybody knowing, and a partition that moved there would lose its reader. If that leaves a total wrong by
// more than one, all members that lack part of their share receive.
func Rebalance(members []Member, partitions map[id.TopicID][]int32, copartition bool) []state.PartitionSet {
	return problem{members: members, partitions: partitions, copartition: copartition}.solve(true)
}

// problem is the input of an assignment.
type problem struct {
	members     []Member
	partitions  map[id.TopicID][]int32
	copartition bool
	sizes       map[id.TopicID]int32 // see Range
}

func (p problem) bundles() []*bundle {
	return bundlesOf(p.members, p.partitions, p.copartition, p.sizes)
}

// solve comes close to the result of Assign with the moves that Rebalance allows or, without balance, with none.
func (p problem) solve(balance bool) []state.PartitionSet {
	filled := p.bundles()
	keepAll(p.members, filled, false)
	keptTargets, anyFree := targetsOf(p.members, filled), false
	for _, b := range filled {
		b.fill()
		anyFree = anyFree || len(b.free) > 0
	}
	extended := targetsOf(p.members, filled)
	if !balance && (p.copartition || !anyFree) {
		return extended
	}
	even := p.bundles()
	evenTargets := distribute(p.members, even)
	receives, lacksAny := make([]bool, len(p.members)), make([]bool, len(p.members))
	if !balance {
		return targetsOf(p.members, p.approach(even, receives))
	}
	onlyReceiversGain := true
	for i, target := range evenTargets {
		lacksAny[i] = size(target) > size(extended[i])
		receives[i] = lacksAny[i] && len(keptTargets[i]) == 0
		target.Each(func(tp state.TopicIDPartition, _ int32) {
			onlyReceiversGain = onlyReceiversGain && (receives[i] || extended[i].Has(tp))
		})
	}
	if onlyReceiversGain {
		return evenTargets
	}
	targets := targetsOf(p.members, p.approach(even, receives))
	for i, target := range targets {
		if off := size(target) - size(evenTargets[i]); max(off, -off) > 1 {
			return targetsOf(p.members, p.approach(even, lacksAny))
		}
	}
	return targets
}

// approach returns the result of moveTo that comes closest to even. Round-robin promises even totals, which
// take precedence over even shares of each topic.
func (p problem) approach(even []*bundle, receives []bool) []*bundle {
	byTopic := p.moveTo(receives, true)
	if p.copartition || spread(byTopic) <= spread(even) {
		return byTopic
	}
	if byTotals := p.moveTo(receives, false); spread(byTotals) < spread(byTopic) {
		return byTotals
	}
	return byTopic
}

// moveTo assigns the free partitions, and moves others only to the given members. With byTopic, it stays
// within the limits of each share.
func (p problem) moveTo(receives []bool, byTopic bool) []*bundle {
	bundles, donors := p.bundles(), make([]donor, len(p.members))
	keepAll(p.members, bundles, false)
	for _, b := range bundles {
		if byTopic {
			b.fill()
		} else {
			for _, n := range b.free {
				b.give(b.receiver(func(*share) bool { return true }), n)
			}
		}
		growing := &bundle{topics: b.topics, shares: slices.DeleteFunc(slices.Clone(b.shares), func(s *share) bool { return !receives[s.member] })}
		for _, s := range b.shares {
			donors[s.member] = append(donors[s.member], offer{s, growing})
		}
	}
	evensOut := func(o offer, to *share) bool {
		return lighter(to.load, len(o.to.topics), o.from.load, -len(o.to.topics))
	}
	if byTopic {
		refill(bundles)
		donate(donors, func(o offer, to *share) bool { return o.from.canSpare() && to.short() })
		donate(donors, func(o offer, to *share) bool { return o.from.canSpare() && to.hasRoom() && evensOut(o, to) })
	} else {
		donate(donors, evensOut)
	}
	return bundles
}

// refill assigns each filled bundle's free partitions again. The first fill could not know what the later
// bundles would add to the members' totals.
func refill(bundles []*bundle) {
	for _, b := range bundles {
		isFree := make(map[int32]bool, len(b.free))
		for _, n := range b.free {
			isFree[n] = true
		}
		for _, s := range b.shares {
			for len(s.partitions) > 0 && isFree[s.partitions[len(s.partitions)-1]] {
				b.take(s)
			}
		}
		b.fill()
	}
}

// spread returns the largest difference between two members' partitions per stream.
func spread(bundles []*bundle) float64 {
	least, most := math.Inf(1), 0.0
	for _, b := range bundles {
		for _, s := range b.shares {
			perStream := float64(s.load.partitions) / float64(s.streams)
			least, most = min(least, perStream), max(most, perStream)
		}
	}
	return most - least
}

// offer is a member's share of a bundle, and that bundle with only the shares that may grow.
type offer struct {
	from *share
	to   *bundle
}

// donor has the offers of one member.
type donor []offer

// donate makes the allowed moves. Each is from the member with the heaviest load, because no partition
// comes back to one that has given too many.
func donate(donors []donor, allowed func(offer, *share) bool) {
	donors = slices.DeleteFunc(slices.Clone(donors), func(d donor) bool { return len(d) == 0 })
	for len(donors) > 0 {
		heaviest := 0
		for i, d := range donors {
			if lighter(donors[heaviest][0].from.load, -1, d[0].from.load, -1) {
				heaviest = i
			}
		}
		best, to := donors[heaviest].bestMove(allowed)
		if to == nil {
			donors = slices.Delete(donors, heaviest, heaviest+1)
			continue
		}
		best.to.give(to, best.to.take(best.from))
	}
}

// bestMove returns the allowed move that evens out its topic most. to is nil if there is none.
func (d donor) bestMove(allowed func(offer, *share) bool) (best offer, to *share) {
	excess := func(s *share) int { return len(s.partitions) - s.most }
	for _, o := range d {
		if len(o.from.partitions) == 0 {
			continue
		}
		receiver := o.to.receiver(func(s *share) bool { return allowed(o, s) })
		if receiver != nil && (to == nil || cmp.Or(excess(o.from)-excess(best.from), excess(to)-excess(receiver)) > 0) {
			best, to = o, receiver
		}
	}
	return best, to
}

func size(set state.PartitionSet) (n int) {
	for _, t := range set {
		n += len(t.Partitions)
	}
	return n
}
