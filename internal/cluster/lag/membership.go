package lag

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file has the causes that lie in a group's membership. A group without members need not be stopped: its
// consumers may be between an eviction and their next attempt, run on a schedule, or assign partitions themselves.
//
// A track is one partition during the measurement, and g.behind() returns those in which the group does not keep up.
// g.size is the number of members at the end, g.length the duration of the measurement, and g.stableFor() the time
// since the last rebalance. longest stands for an infinite time.

const (
	// Rebalances are repeated if there were minRebalances within RebalanceHistory, which is three times the default of
	// max.poll.interval.ms. Routine ones do not count, because every group starts with some.
	minRebalances    = 3
	RebalanceHistory = 15 * time.Minute
	// minLoop is how long a partition must be stuck before restarts count as a loop, and not as a deployment.
	minLoop = 30 * time.Second
)

// departures returns the rebalances that removed a member within a time, oldest first.
func (g *group) departures(within time.Duration) []Rebalance {
	return slices.DeleteFunc(slices.Clone(g.Rebalances), func(r Rebalance) bool { return len(r.Left) == 0 || r.Ago > within })
}

// keepRecurring reports whether there are several departures, and the next one is not overdue.
func keepRecurring(departures []Rebalance) bool {
	if len(departures) < 2 {
		return false
	}
	departures = departures[max(len(departures)-minRebalances-1, 0):]
	var cycle time.Duration
	for i, r := range departures[1:] {
		cycle = max(cycle, departures[i].Ago-r.Ago)
	}
	return departures[len(departures)-1].Ago <= 2*cycle+Window
}

// isLooping reports whether members keep leaving in a time, including one that had only joined in it.
func (g *group) isLooping(within time.Duration) bool {
	joined, futile := map[string]bool{}, false
	for _, r := range g.Rebalances {
		if r.Ago > within {
			continue
		}
		futile = futile || slices.ContainsFunc(r.Left, func(id string) bool { return joined[id] })
		for _, id := range r.Joined {
			joined[id] = true
		}
	}
	return within >= minLoop && futile && keepRecurring(g.departures(within))
}

// restartLoop reports members that keep leaving without getting past an offset.
func (g *group) restartLoop() (f Finding, ok bool) {
	var stuck []*track
	within := longest
	for _, t := range g.behind() {
		stuckFor := t.stuckFor()
		if !t.mayWaitForTransaction() && g.isLooping(stuckFor) {
			stuck, within = append(stuck, t), min(within, stuckFor)
		}
	}
	hasNoOffsets := len(g.tracks)+g.unmeasured == 0
	if hasNoOffsets {
		within = RebalanceHistory
	}
	if stuck == nil && !(hasNoOffsets && g.isLooping(within)) {
		return f, false
	}
	progress := "it has never committed"
	if stuck != nil {
		progress = "it is stuck in " + offsets(stuck)
	}
	departures := g.departures(within)
	last := departures[len(departures)-1]
	remedy := "Read the log of the member that keeps leaving. It may crash on the record at that offset, exceed max.poll.interval.ms, " +
		"or be restarted before its first commit. To skip the record, run `barnabas group reset-offsets` with --live."
	if last.PollTimedOut {
		remedy = "The records of one poll take longer than max.poll.interval.ms, so their commit fails and they are read again. " +
			"Raise that setting, or lower max.poll.records."
	}
	return Finding{Rebalancing, fmt.Sprintf("Members keep leaving the group or are evicted, and %s. That happened %d times in the last %s, most recently %s",
		progress, len(departures), span(departures[0].Ago), describeDeparture(last)), remedy}, true
}

func describeDeparture(r Rebalance) string {
	return fmt.Sprintf("%s ago: %s.", span(r.Ago), strings.TrimSuffix(r.Why, "."))
}

// scheduledJob reports a group whose members keep joining, committing up to the end, and leaving.
func (g *group) scheduledJob() (f Finding, ok bool) {
	runs := slices.DeleteFunc(g.departures(longest), func(r Rebalance) bool { return !r.Emptied })
	if !keepRecurring(runs) || len(g.behind()) == 0 {
		return f, false
	}
	previous, last := runs[len(runs)-2], runs[len(runs)-1]
	period := previous.Ago - last.Ago
	isCurrent := func(t *track) bool {
		committedAt := t.lastCommit().at
		return t.lastCommit().offset >= 0 && g.now-committedAt < previous.Ago && t.lastCommitWasAtEnd(2*period+Window)
	}
	if last.Cause != "leave" || slices.ContainsFunc(g.behind(), func(t *track) bool { return !isCurrent(t) }) {
		return f, false
	}
	if g.size > 0 && g.stableFor() > g.length { // this run takes longer than the others
		return f, false
	}
	return Finding{RareCommits, fmt.Sprintf("The group's members join, commit up to the end and leave, as a scheduled job does. "+
		"The last two runs ended %s and %s ago.", span(previous.Ago), span(last.Ago)),
		"Nothing is needed if it is meant to run like that. Otherwise read in its log why it exits."}, true
}

// commitsWithoutMembers reports whether the group has no members, and its last commit was not that of a former one.
func (g *group) commitsWithoutMembers() bool {
	if g.size > 0 || g.lastCommitAge() == Unknown {
		return false
	}
	return g.lastCommitAge()+SampleInterval < g.stableFor()
}

// isStopped reports whether the group has neither members nor another consumer that is connected or keeps committing.
// Without members, all tracks belong to one stand-in with the ID "", which is g.members[0].
func (g *group) isStopped() bool {
	if g.size > 0 || g.commitsAdvanced() {
		return false
	}
	if !g.commitsWithoutMembers() || len(g.members) == 0 {
		return true
	}
	job := g.members[0]
	isConnected := slices.ContainsFunc(g.tracks, func(t *track) bool { return len(t.last().Log.Fetches) > 0 })
	keepsCommitting := job.timeline.hasAdvanced() && job.silence() <= max(job.expectedWait(), job.usualCommitWait())
	return !isConnected && !keepsCommitting
}

// hasAdvanced reports whether an advance of a commit was seen, and not only its result.
func (l timeline) hasAdvanced() bool {
	return slices.ContainsFunc(l.tracks, func(t *track) bool { return len(t.commits) > 1 })
}

// stopped explains the lag of a group that isStopped.
func (g *group) stopped() Finding {
	evidence := fmt.Sprintf("The group has no members, and has not committed %s.", records(lagOf(g.tracks)))
	if age := g.lastCommitAge(); age != Unknown {
		evidence += fmt.Sprintf(" Its last commit was %s ago.", span(age))
	}
	if g.commitsWithoutMembers() {
		evidence += " That came from a client that was no member, and which is not known to fetch."
		if g.lastCommitAge() <= longestCommitInterval && !g.members[0].timeline.hasAdvanced() {
			return Finding{Unproven, evidence + " It may be a job that assigns partitions itself, or a tool that has reset the offsets.",
				"Measure again in two minutes. A job that runs will have committed again."}
		}
		return Finding{NoMembers, evidence, "If a job assigns the partitions itself, check whether it runs. Otherwise start the consumers."}
	}
	if departures := g.departures(longest); len(departures) > 0 {
		last := departures[len(departures)-1]
		evidence += " The last member was removed " + describeDeparture(last)
		if g.stoppedPolling(last) && last.Ago <= RebalanceHistory {
			return Finding{Stalled, fmt.Sprintf("The application stopped polling in %s. %s", offsets(g.behind()), evidence),
				"Read its log and a thread dump. It is blocked, or the records of one poll take longer than max.poll.interval.ms."}
		}
	}
	return Finding{NoMembers, evidence, "If its consumers still run, read in their logs why they have not rejoined. Otherwise start them."}
}

// stoppedPolling reports whether a member left because it exceeded max.poll.interval.ms. Only newer Java clients say
// so. The others leave once the default has passed since the group's last commit.
func (g *group) stoppedPolling(departure Rebalance) bool {
	stuckFor := longest
	for _, t := range g.behind() {
		stuckFor = min(stuckFor, t.stuckFor())
	}
	leftAtDefault := departure.Cause == "leave" && (stuckFor-departure.Ago-defaultMaxPoll).Abs() <= 3*HistoryInterval
	return len(g.behind()) > 0 && (departure.PollTimedOut || leftAtDefault)
}

func (g *group) repeatedRebalances() []Rebalance {
	return slices.DeleteFunc(slices.Clone(g.Rebalances), func(r Rebalance) bool { return r.Routine || r.Ago > RebalanceHistory })
}

// describeRebalances requires at least one.
func describeRebalances(repeated []Rebalance) string {
	last := repeated[len(repeated)-1]
	return fmt.Sprintf("There were %d in the last %s, not counting joins. The last was caused by %s: %s.",
		len(repeated), span(repeated[0].Ago), last.Cause, strings.TrimSuffix(last.Why, "."))
}

// rebalancing reports repeated rebalances that took a third of the measurement, or between which nothing was committed.
func (g *group) rebalancing() (f Finding, ok bool) {
	repeated := g.repeatedRebalances()
	var waited time.Duration
	for _, r := range g.Rebalances {
		waited += max(min(r.Waited, g.length-r.Ago), 0)
	}
	behind := g.behind()
	unowned, points := 0, 0
	for _, t := range behind {
		for _, p := range t.points {
			points++
			if p.Owner == "" {
				unowned++
			}
		}
	}
	rebalanced := g.stableFor() <= g.length
	tookLong := 3*waited >= g.length || rebalanced && 3*unowned >= points
	// A consumer that commits once a minute would also show no commit, so the last must be older than the rebalances.
	progressed := func(t *track) bool {
		return t.last().Committed >= 0 && g.now-t.lastCommit().at < repeated[len(repeated)-minRebalances].Ago
	}
	// Repeated rebalances are the cause if they took long, or if one fell into the measurement and no
	// partition that is behind was committed during the last few.
	if len(repeated) < minRebalances || !tookLong && (!rebalanced || slices.ContainsFunc(behind, progressed)) {
		return f, false
	}
	return Finding{Rebalancing, "Repeated rebalances hold the group back. " + describeRebalances(repeated),
		"Read the log of the member that keeps leaving. If it times out, raise its session timeout or max.poll.interval.ms, " +
			"or lower max.poll.records."}, true
}
