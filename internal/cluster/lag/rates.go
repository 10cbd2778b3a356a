package lag

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// A member catches up if it reads clearly faster than its load, and falls behind if it reads clearly slower
// (margin). In between, the rates prove nothing. A member that falls behind is compared with a peer: the
// healthy member, meaning one that is not behind or catches up, with the highest rate that it has shown it
// can sustain.
//
// Rates are in records per second. m.read is the member's, or nil if it is unknown, and its load is what is written
// to its partitions. A track is one partition during the measurement, and m.behind has those in which the member does
// not keep up.

// compareRates explains the members that are behind although nothing keeps them from reading.
// g.size is the number of members. If g.stableFor, the time since the last rebalance, is within g.length, the
// group rebalanced during the measurement.
func (g *group) compareRates(members []*member) (found []Finding) {
	var slow, catchingUp []*member
	peer, peerRate, mostHealthyLoad := g.healthyMembers()
	for _, m := range members {
		hot := g.hotPartition(m)
		isUnowned := m.id == "" && g.size > 0
		switch {
		case isUnowned:
			found = append(found, Finding{Unproven,
				fmt.Sprintf("No member is known to own %s, with a lag of %s.", names(m.behind), records(lagOf(m.behind))),
				"If a rebalance is in progress, measure again after it. Otherwise check the members' subscriptions and logs."})
		case g.stableFor() <= g.length:
			found = append(found, g.unproven(m, g.whyRebalancesProveNothing()))
		case len(m.overtaken()) > 0:
			found = append(found, g.unproven(m, fmt.Sprintf("It keeps up in other partitions, but its commits have not advanced in %s. "+
				"That counts as a stall once it lasts well beyond its usual time between commits.", offsets(m.overtaken()))))
		case m.catchesUp():
			catchingUp = append(catchingUp, m)
		case !m.fallsBehind():
			found = append(found, g.unproven(m, m.whyUnproven()+m.unconfirmedSkew()))
		// The partition is the cause only if no peer has shown that it could keep up with it.
		case hot != nil && (peer == nil || peerRate < hot.writeRate()):
			found = append(found, Finding{HotPartition,
				fmt.Sprintf("Partition %s gets %.0f%% of its topic's records, %s per second. %s reads only %s per second.",
					hot.name(), 100*hot.writeRate()/hot.topic.written, Rate(new(hot.writeRate())), m, Rate(m.read)),
				"Spread the producers' keys over the partitions, or make that member faster. More members do not help."})
		case peer != nil && *m.read < margin*peerRate:
			found = append(found, Finding{SlowMember,
				fmt.Sprintf("%s is slow. It reads %s records/s of the %s written to its partitions. %s reads %s.",
					m, Rate(m.read), Rate(new(m.load())), peer, Rate(peer.read)),
				"Check that member's host and log, and whether its records take longer to process. If it is stopped, the others take over."})
		// It reads about as much as any healthy member gets, so its share is the cause.
		case peer != nil && *m.read >= margin*mostHealthyLoad:
			found = append(found, Finding{UnevenLoad,
				fmt.Sprintf("%s gets more records than it can read: %s per second, of which it reads %s. No member that keeps up gets more than %s.",
					m, Rate(new(m.load())), Rate(m.read), Rate(&mostHealthyLoad)), remedyForLoad([]*member{m})})
		default:
			slow = append(slow, m)
		}
	}
	if slow != nil {
		written, read := ratesOf(slow)
		found = append(found, Finding{TooSlow, fmt.Sprintf("%s too slow, reading %s records/s while %s are written.%s",
			g.subject(slow), Rate(&read), Rate(&written), slow[0].averaging()+slow[0].unconfirmedSkew()), remedyForLoad(slow)})
	}
	if catchingUp != nil {
		written, read := ratesOf(catchingUp)
		found = append(found, Finding{CatchingUp, fmt.Sprintf("%s catching up, reading %s records/s while %s are written.%s",
			g.subject(catchingUp), Rate(&read), Rate(&written), catchingUp[0].averaging()), ""})
	}
	return found
}

// overtaken returns the partitions that may have stalled. They lower the member's rate although it is not slow.
func (m *member) overtaken() []*track {
	return slices.DeleteFunc(slices.Clone(m.behind), func(t *track) bool { return !m.isOvertaken(t, shortWindow) })
}

// averaging explains a load that is not the measured one, or returns "".
func (m *member) averaging() string {
	isAverage := m.load() < margin*m.written || m.written < margin*m.load()
	if !isAverage {
		return ""
	}
	return " That is the average over the producers' last bursts."
}

func ratesOf(members []*member) (written, read float64) {
	for _, m := range members {
		written += m.load()
		read += *m.read
	}
	return written, read
}

// subject begins a sentence about some members, up to its verb.
func (g *group) subject(members []*member) string {
	switch len(members) {
	case 1:
		return members[0].String() + " is"
	case g.size:
		return fmt.Sprintf("All %d members are", g.size)
	}
	return fmt.Sprintf("%d of the %d members are", len(members), g.size)
}

func remedyForLoad(members []*member) string {
	if slices.ContainsFunc(members, (*member).canShare) {
		partitions := 0
		for _, m := range members {
			partitions += len(m.tracks)
		}
		return fmt.Sprintf("More members can help, because %d partitions have only %s. Add members, or make processing faster.",
			partitions, display.Count(len(members), "reader"))
	}
	return "More members do not help, because no slow member has two busy partitions of a topic. Make processing faster, or add partitions and members."
}

// healthyMembers returns the healthy member with the highest proven rate, or nil, and that rate. It also returns the
// highest load that any healthy member may have.
func (g *group) healthyMembers() (fastest *member, rate, mostLoad float64) {
	for _, m := range g.members {
		isHealthy := m.id != "" && (len(m.behind) == 0 || m.catchesUp())
		if !isHealthy {
			continue
		}
		mostLoad = max(mostLoad, m.mostLoad())
		if proven := m.provenRate(); proven > rate {
			fastest, rate = m, proven
		}
	}
	return fastest, rate, mostLoad
}

// hotPartition returns a partition that usually gets most of its topic's records, and alone more than the member reads.
func (g *group) hotPartition(m *member) *track {
	if !m.fallsBehind() || g.unmeasured > 0 {
		return nil
	}
	for _, t := range m.behind {
		rate := min(t.writeRate(), t.usualWriteRate())
		if rate > *m.read && t.topic.isMost(rate) {
			return t
		}
	}
	return nil
}

// unconfirmedSkew describes a partition that got most records only during the measurement, or returns "".
func (m *member) unconfirmedSkew() string {
	for _, t := range m.behind {
		if t.topic.isMost(t.writeRate()) && !t.topic.isMost(t.usualWriteRate()) {
			return fmt.Sprintf(" Partition %s got %.0f%% of its topic's records during the measurement, but the logs do not show that this lasts. "+
				"A producer without keys writes to one partition at a time.", t.name(), 100*t.writeRate()/t.topic.written)
		}
	}
	return ""
}

func (g *group) whyRebalancesProveNothing() string {
	const rebalanced = "The group rebalanced during the measurement."
	repeated := g.repeatedRebalances()
	if len(repeated) < minRebalances {
		return rebalanced
	}
	return rebalanced + " Its rebalances are frequent but short, and it commits between them. " + describeRebalances(repeated)
}

func (g *group) unproven(m *member, why string) Finding {
	return Finding{Unproven,
		fmt.Sprintf("The measurements prove no cause. %s is behind by %s in %s. %s", m, records(lagOf(m.behind)), names(m.behind), why),
		m.whatSettlesIt()}
}

// whatSettlesIt is the remedy for a member whose lag has no proven cause.
func (m *member) whatSettlesIt() string {
	const readLog = "The consumer's log or a thread dump shows it sooner."
	switch {
	case slices.ContainsFunc(m.tracks, func(t *track) bool { return !t.hasHistory }):
		return "Some of its partitions' leaders have no history of the group: they are new, or run an older version. " +
			"Measure again in two minutes, and read the consumer's log."
	case m.read == nil && m.silence() > commitDelay:
		return fmt.Sprintf("It has committed nothing for %s. Measure again after its next commit, which gives its rate, or in %s, "+
			"to see whether it has stalled. %s", span(m.silence()), span(max(m.expectedWait()-m.silence(), zooKeeperCommitInterval)), readLog)
	}
	return "Measure again in two minutes, to see whether the lag grows. " + readLog
}

func (m *member) whyUnproven() string {
	isUnfetched := func(t *track) bool { return !t.hasFetchedAll() }
	switch {
	case m.partial:
		return "Some of its partitions were not measured."
	case m.read != nil && len(m.cycles) > 0:
		return fmt.Sprintf("It reads %s records/s. Its partitions are written unevenly, at between %s and %s on average.",
			Rate(m.read), Rate(new(m.leastLoad())), Rate(new(m.mostLoad())))
	case m.read != nil && *m.read < margin*m.leastLoad():
		return fmt.Sprintf("It reads %s records/s while %s are written, but its lag has not grown for long. That may be a burst.",
			Rate(m.read), Rate(&m.written))
	case m.read != nil && margin**m.read > m.mostLoad():
		return fmt.Sprintf("It reads %s records/s while %s are written, but until just now more were written than it reads.", Rate(m.read), Rate(&m.written))
	case m.read != nil && m.leastLoad() < margin*m.mostLoad():
		return fmt.Sprintf("It reads %s records/s. Its partitions got %s, but their usual share may be %s.", Rate(m.read), Rate(&m.written), Rate(&m.usual))
	case m.read != nil:
		return fmt.Sprintf("It reads %s records/s, about as many as the %s that are written. It may be at its limit, "+
			"or delay records on purpose.", Rate(m.read), Rate(&m.written))
	case !slices.ContainsFunc(m.behind, isUnfetched):
		return "Its fetches are at the end, but its commits are not. Its application may be stuck or slow while the records wait in its buffer, " +
			"or it may commit rarely."
	}
	return "It fetched and committed too rarely to give a rate. It may be stuck, or working through its buffer."
}
