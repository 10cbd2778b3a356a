package lag

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// This file chooses the findings that explain a group's lag, each with a cause, the evidence and a remedy. A track is
// one partition during the measurement, and t.last() is its state in the last sample. A member's behind are the
// tracks in which it does not keep up, and its stalled those in which it has stopped. g.unmeasured counts the
// partitions whose leader did not report throughout. Unproven is the cause if the measurement proves no other.

const (
	// maxNamed limits the partitions in a sentence, and the findings of one cause.
	maxNamed = 5
	// recentSkip is how long skipped records remain a finding. It is twice the default of log.retention.check.interval.ms.
	recentSkip = 10 * time.Minute
)

// findings returns at least one. Skipped records make a group's offsets jump, so that it only seems to keep up.
func (g *group) findings() []Finding {
	found := g.causes()
	if g.unmeasured > 0 && !slices.ContainsFunc(found, Finding.IsFault) {
		found = []Finding{{Unproven, fmt.Sprintf("%s Nothing is known of %s.", found[0].Evidence, display.Count(g.unmeasured, "other partition")),
			"Measure again. If partitions are still missing, run `barnabas cluster doctor`."}}
	}
	skipped, ago := g.skipped()
	if skipped == "" || ago > recentSkip {
		return found
	}
	found = slices.DeleteFunc(found, func(f Finding) bool { return !f.IsFault() || f.Cause == Unproven })
	return append([]Finding{{SkippedRecords, skipped,
		"Raise the topic's retention.ms or retention.bytes, or make the group read sooner. With auto.offset.reset=latest, a consumer " +
			"whose offset was deleted also skips the records that remain."}}, found...)
}

// skipped describes the records that retention has cost the group, and returns the time since it last did.
func (g *group) skipped() (text string, ago time.Duration) {
	var tracks []*track
	var count int64
	ago, resets := longest, 0
	for _, t := range g.tracks {
		if s := t.last().Log.Skipped; s != nil && s.Records > 0 {
			tracks, count, resets, ago = append(tracks, t), count+s.Records, resets+s.Resets, min(ago, s.Ago)
		}
	}
	if tracks == nil {
		return "", ago
	}
	text = fmt.Sprintf("The group has skipped %s in %s, most recently %s ago, because retention deleted records before it read them.",
		records(count), names(tracks), span(ago))
	if resets > 0 {
		text += fmt.Sprintf(" Its consumers reset their position %s.", display.Count(resets, "time"))
	}
	return text, ago
}

// causes tries those that stop a reader before those that compare rates, because a stopped reader is slow too.
// In order, they are: members that keep leaving without progress, a scheduled job, a group without consumers,
// repeated rebalances, and then for each member an obstacle, a stall, or else its rates.
func (g *group) causes() []Finding {
	if g.NoController {
		return []Finding{{Unproven, "This node knows no controller. Without one, groups can neither commit nor rebalance, " +
			"and its offsets may be out of date.", "Run `barnabas cluster doctor`, and start the nodes that are down."}}
	}
	if f, ok := g.restartLoop(); ok {
		return []Finding{f}
	}
	switch {
	case len(g.tracks) == 0 && g.unmeasured > 0:
		return []Finding{{Unproven, "No partition could be measured.", "Run `barnabas cluster doctor` to see which brokers are down."}}
	case len(g.tracks) == 0:
		return []Finding{{Unproven, "The group has neither subscriptions nor committed offsets to measure.", ""}}
	case lagOf(g.tracks) == 0:
		return []Finding{g.noLag()}
	}
	if f, ok := g.scheduledJob(); ok {
		return []Finding{f}
	}
	if g.isStopped() {
		return []Finding{g.stopped()}
	}
	if len(g.behind()) == 0 {
		return []Finding{g.atEnd()}
	}
	if f, ok := g.rebalancing(); ok {
		return []Finding{f}
	}
	var found []Finding
	var unexplained []*member
	for _, m := range g.members {
		obstacles := g.obstacles(m)
		switch {
		case len(obstacles) > 0:
			found = append(found, obstacles...)
		case len(m.stalled) > 0:
			found = append(found, g.stall(m))
		case len(m.behind) > 0:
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

func (g *group) noLag() Finding {
	beganAtEnd := func(t *track) bool { return t.last().Committed < 0 && t.last().Next() > t.last().Log.Start }
	if slices.ContainsFunc(g.tracks, beganAtEnd) {
		return Finding{KeepsUp, "The group has nothing to read" + g.scope() + ". Where it has no committed offset, its fetches " +
			"began at the end, as with auto.offset.reset=latest, so the older records do not count.", ""}
	}
	evidence := "The group has committed every record" + g.scope() + "."
	if slices.ContainsFunc(g.tracks, func(t *track) bool { return t.counted() > 0 }) {
		evidence += " Its lag consists of transaction markers or compacted offsets."
	}
	return Finding{KeepsUp, evidence, ""}
}

// atEnd explains the lag of a group that is behind in no partition.
func (g *group) atEnd() Finding {
	if g.lastCommitAge() == Unknown {
		return g.neverCommitted()
	}
	var wait time.Duration // the longest that a fetched record has waited for its commit
	var trailing []*track
	for _, t := range g.tracks {
		wait = max(wait, t.commitWait())
		// The group has fetched everything, and has committed the last record's own offset. lagOfOne includes the
		// transaction marker that may follow that record.
		if t.trailsByOne() && t.lag() == t.lagOfOne() {
			trailing = append(trailing, t)
		}
	}
	subject := "The group keeps up" + g.scope()
	if g.commitsWithoutMembers() {
		subject = "The group reads without members, because its consumers assign partitions themselves. Its commits advance, and it keeps up" + g.scope()
	}
	switch {
	case wait > 2*commitDelay:
		return Finding{RareCommits, fmt.Sprintf("%s, but commits rarely. Its commits were at the end %s ago, and the next is not overdue.", subject, span(wait)),
			"Nothing is needed if the lag drops at the next commit. For a smaller lag, commit more often (auto.commit.interval.ms)."}
	case trailing != nil && lagOf(trailing) == lagOf(g.tracks):
		return Finding{LagOfOne, fmt.Sprintf("The group has fetched every record, and has committed the offset of the last record instead of the next one in %s.", names(trailing)),
			"A constant lag of 1 is harmless: many applications commit like that, and only read that record again after a restart. " +
				"If the committed offset stays when more records arrive, the consumer is stuck at that record instead."}
	}
	return Finding{KeepsUp, subject + ". The lag is what was written since its last commits.", ""}
}

// neverCommitted describes a group without commits whose fetches are at the end.
func (g *group) neverCommitted() Finding {
	evidence := fmt.Sprintf("It has yet to commit %s, and its fetches are at the end.", records(lagOf(g.tracks)))
	if g.stableFor() < StalledAfter && len(g.departures(longest)) == 0 {
		return Finding{Unproven, fmt.Sprintf("The group has not committed since its members joined %s ago. %s", span(g.stableFor()), evidence),
			"Measure again in a minute. That is how often ZooKeeper-based JVM consumers commit by default."}
	}
	return Finding{NeverCommitted, "The group has never committed. " + evidence,
		"Unless the consumers store their offsets elsewhere, check that they process records and commit. " +
			"Without a commit, auto.offset.reset makes a restarted consumer repeat or skip these records."}
}

// obstacles returns what keeps a member from receiving records.
func (g *group) obstacles(m *member) (found []Finding) {
	var quota *Quota
	var throttled, waiting []*track
	// A quota is a cause only if the commits follow the fetches. Otherwise it slows only the prefetching.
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
		"To skip the record, run `barnabas group reset-offsets` with --live and the offset after it."}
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
