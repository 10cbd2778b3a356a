package lag

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/display"
)

const (
	// Rebalances are repeated if there were minRebalances within rebalanceHistory, which is three times the default of
	// max.poll.interval.ms. Routine ones do not count, because every group starts with some.
	minRebalances    = 3
	rebalanceHistory = 15 * time.Minute
	// maxNamed limits the partitions in a sentence, and the findings of one cause.
	maxNamed = 5
)

// findings tries the causes that stop a reader before those that compare rates, because a stopped reader is slow too.
func (g *group) findings() []Finding {
	switch {
	case len(g.tracks) == 0 && g.unmeasured > 0:
		return []Finding{{Unproven, "No partition could be measured.", "Run `barnabas cluster doctor`, and `barnabas group describe` for the lag."}}
	case len(g.tracks) == 0:
		return []Finding{{Unproven, "The group has neither subscriptions nor committed offsets to measure.", ""}}
	case lagOf(g.tracks) == 0:
		return []Finding{g.noLag()}
	case g.isStopped():
		return []Finding{g.noMembers()}
	}
	var found []Finding
	if g.lastCommit() == Unknown {
		found = append(found, g.neverCommitted())
	}
	if len(g.behind()) == 0 {
		if found == nil {
			found = append(found, g.keepsUp())
		}
		return found
	}
	if f, ok := g.rebalancing(); ok {
		return append(found, f)
	}
	var unexplained []*member
	for _, m := range g.members {
		obstacles := g.obstacles(m)
		found = append(found, obstacles...)
		if len(obstacles) == 0 && len(m.behind) > 0 {
			unexplained = append(unexplained, m)
		}
	}
	return shortened(append(found, g.compareRates(unexplained)...))
}

// scope limits a statement about the whole group to what was measured.
func (g *group) scope() string {
	if g.unmeasured > 0 {
		return " in the partitions that were measured"
	}
	return ""
}

// shortened keeps up to maxNamed findings of each cause.
func shortened(found []Finding) (kept []Finding) {
	counts, last := map[Cause]int{}, map[Cause]int{}
	for _, f := range found {
		counts[f.Cause]++
		if counts[f.Cause] <= maxNamed {
			last[f.Cause] = len(kept)
			kept = append(kept, f)
		}
	}
	for cause, n := range counts {
		if n > maxNamed {
			kept[last[cause]].Evidence += fmt.Sprintf(" There are %d more such cases.", n-maxNamed)
		}
	}
	return kept
}

func names(tracks []*track) string {
	var named []string
	for _, t := range tracks[:min(len(tracks), maxNamed)] {
		named = append(named, t.name())
	}
	if more := len(tracks) - len(named); more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(named, ", "), more)
	}
	return strings.Join(named, ", ")
}

func (g *group) noLag() Finding {
	beganAtEnd := func(t *track) bool { return t.last().Committed < 0 && t.last().Next() > t.last().Log.Start }
	if slices.ContainsFunc(g.tracks, beganAtEnd) {
		return Finding{KeepsUp, "The group has nothing to read" + g.scope() + ". Where it has no committed offset, its fetches " +
			"began at the end, as with auto.offset.reset=latest, so the older records do not count.", ""}
	}
	return Finding{KeepsUp, "The group has committed every record" + g.scope() + ".", ""}
}

func (g *group) noMembers() Finding {
	evidence := fmt.Sprintf("The group has no members, and has not committed %s.", records(lagOf(g.tracks)))
	if age := g.lastCommit(); age != Unknown {
		evidence += fmt.Sprintf(" Its last commit was %s ago.", span(age))
	}
	return Finding{NoMembers, evidence, "Start its consumers, or delete the group if it is no longer used. " +
		"A job that assigns partitions itself is never a member; check whether it runs."}
}

func (g *group) neverCommitted() Finding {
	var unfetched int64
	for _, t := range g.behind() {
		unfetched += t.lag()
		if f := t.last().fetch; f != nil {
			unfetched -= max(int64(f.Reached-t.last().Next()), 0)
		}
	}
	evidence := fmt.Sprintf("The group has never committed. It has yet to commit %s, ", records(lagOf(g.tracks)))
	if unfetched == 0 {
		evidence += "and its fetches are at the end."
	} else {
		evidence += fmt.Sprintf("and %s of them lie beyond its latest known fetches.", display.Thousands(unfetched))
	}
	return Finding{NeverCommitted, evidence, "Make the consumers commit, unless they have just started or store their offsets elsewhere. " +
		"Without a commit, auto.offset.reset makes a restarted consumer repeat or skip these records."}
}

func (g *group) keepsUp() Finding {
	var wait time.Duration // the longest that a fetched record has waited for its commit
	for _, t := range g.tracks {
		wait = max(wait, t.commitWait())
	}
	if wait <= 2*commitDelay {
		return Finding{KeepsUp, "The group keeps up" + g.scope() + ". The lag is what was written since its last commits.", ""}
	}
	return Finding{RareCommits,
		fmt.Sprintf("The group keeps up%s, but commits rarely. Its fetches are at the end, and so were its commits %s ago.", g.scope(), span(wait)),
		"Nothing is needed if the lag drops at the next commit. For a smaller lag, commit more often (auto.commit.interval.ms)."}
}

func (g *group) repeatedRebalances() []Rebalance {
	return slices.DeleteFunc(slices.Clone(g.Rebalances), func(r Rebalance) bool { return r.Routine || r.Ago > rebalanceHistory })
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
		return t.last().Committed >= 0 && t.last().CommitAge < repeated[len(repeated)-minRebalances].Ago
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

// obstacles returns what keeps a member from receiving records.
func (g *group) obstacles(m *member) (found []Finding) {
	var quota *Quota
	var throttled, waiting []*track
	waitsForRecords := m.drainsBuffer()
	for _, t := range m.behind {
		f, repeats := t.repeatedFetch()
		switch {
		case t.waitsForTransaction():
			waiting = append(waiting, t)
		case t.oversizedFetch() != nil:
			found = append(found, Finding{OversizedBatch,
				fmt.Sprintf("%s has asked %s times for offset %d of %s. The batch there has %s bytes, but the member's fetch size is %s.", m,
					display.Thousands(int64(f.Repeats)+1), f.Requested, t.name(), display.Thousands(int64(f.BatchBytes)), display.Thousands(int64(f.MaxBytes))),
				fmt.Sprintf("Raise its fetch size (fetch.message.max.bytes or max.partition.fetch.bytes) to at least %d, and restart it.", f.BatchBytes)})
		case t.quota() != nil && waitsForRecords:
			quota, throttled = t.quota(), append(throttled, t)
		case repeats >= minRepeats:
			found = append(found, repeatedFetch(m, t, f))
		}
	}
	if waiting != nil {
		found = append(found, openTransaction(m, waiting))
	}
	if throttled != nil {
		found = append(found, Finding{Throttled,
			fmt.Sprintf("%s was throttled for most of the measurement by %s, and is behind in %s.", m, quota, names(throttled)),
			"Raise the quota with `barnabas quota set`; `barnabas quota list` shows where it is set."})
	}
	return found
}

func (q *Quota) String() string {
	text := "the quota " + q.Key
	if q.Rate > 0 {
		text += fmt.Sprintf("=%.15g", q.Rate)
	}
	switch {
	case q.User != "" && q.Client != "":
		return fmt.Sprintf("%s of user %s and client %s", text, q.User, q.Client)
	case q.User != "":
		return text + " of user " + q.User
	case q.Client != "":
		return text + " of client " + q.Client
	}
	return text
}

func repeatedFetch(m *member, t *track, f *Fetch) Finding {
	evidence := fmt.Sprintf("%s has asked %s times for offset %d of %s, and received the whole batch each time.", m,
		display.Thousands(int64(f.Repeats)+1), f.Repeated, t.name())
	size := f.BatchBytes
	if size == 0 && t.inspection != nil && f.Repeated == t.last().Next() {
		size = t.inspection.BatchBytes
	}
	if size > 0 {
		evidence += fmt.Sprintf(" The batch has %s bytes, and the fetch size is %s.", display.Thousands(int64(size)), display.Thousands(int64(f.MaxBytes)))
	}
	return Finding{RepeatedFetch, evidence, "Read the member's log: it may fail to decode or process that record. " +
		"To skip the record, stop the group and run `barnabas group reset-offsets`."}
}

func openTransaction(m *member, waiting []*track) Finding {
	t, transaction := waiting[0], "a transaction"
	if t.inspection != nil && t.inspection.Transaction != "" {
		transaction = "transaction " + t.inspection.Transaction
	}
	return Finding{OpenTransaction,
		fmt.Sprintf("%s reads only committed records, and waits in %s. In %s, %s has been open at offset %d throughout the measurement.",
			m, names(waiting), t.name(), transaction, t.last().Log.LastStable),
		"Find its producer with `barnabas txn list --open`. If that will not finish it, run `barnabas txn abort`."}
}
