package lag

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// This file turns a Measurement, a series of samples of one group, into a Report. A track is one partition across
// those samples. Each member has the tracks that it owns, those in which it does not keep up (behind), and its rates
// in records per second (written and read). findings.go chooses the causes.

const (
	// shortWindow is enough for a group that keeps up or has stopped.
	shortWindow   = 2 * time.Second
	maxPartitions = 100
	// LongestWindow is how long a measurement may take, instead of Window, if a leader has missed its last sample.
	LongestWindow = Window + 4*time.Second
)

// group is a measurement, arranged by partition and by member.
type group struct {
	Measurement
	length, now time.Duration // now is the time of the last sample
	size        int           // members
	tracks      []*track
	members     []*member // the largest lag first
	unmeasured  int
}

// groupOf builds the tracks and the members, and decides where each member is behind and how fast it reads.
// Partitions without an owner go to a member with the ID "", which size does not count.
func groupOf(m Measurement) *group {
	end := m.Samples[len(m.Samples)-1]
	g := &group{Measurement: m, length: end.At - m.Samples[0].At, now: end.At, size: len(end.Hosts)}
	tracks, unmeasured := tracksOf(m.Samples)
	g.tracks, g.unmeasured = tracks, len(unmeasured)
	measureLoads(g.tracks)
	byID := map[string]*member{}
	memberOf := func(id string) *member {
		if byID[id] == nil {
			byID[id] = &member{id: id, host: end.Hosts[id], now: g.now}
			g.members = append(g.members, byID[id])
		}
		return byID[id]
	}
	for id := range end.Hosts {
		memberOf(id)
	}
	// A member is partial if one of its partitions was not measured, or is hidden from the caller. Its rates then
	// prove nothing.
	for _, id := range slices.Concat(unmeasured, end.hiddenOwners) {
		memberOf(id).partial = true
	}
	selfAssigned := g.commitsWithoutMembers()
	for _, t := range g.tracks {
		t.selfAssigned = selfAssigned
		owner := memberOf(t.last().Owner)
		owner.tracks = append(owner.tracks, t)
		owner.written += t.writeRate()
		owner.usual += t.usualWriteRate()
	}
	commits := g.lastCommitAge() != Unknown
	for _, owner := range g.members {
		owner.examine(commits, g.interruptedAt())
	}
	// The rate of a stopped group is not unknown, but zero.
	if g.isStopped() && len(g.members) > 0 {
		g.members[0].read, g.members[0].cycles = new(0.0), nil
	}
	slices.SortFunc(g.members, func(a, b *member) int { return cmp.Or(cmp.Compare(b.lag(), a.lag()), cmp.Compare(a.id, b.id)) })
	return g
}

func (g *group) commitsAdvanced() bool {
	return slices.ContainsFunc(g.tracks, func(t *track) bool { return t.last().Committed > t.first().Committed })
}

// lastCommitAge returns the age of the group's latest commit, or Unknown if it has none.
func (g *group) lastCommitAge() time.Duration {
	age := Unknown
	for _, p := range g.Samples[len(g.Samples)-1].Partitions {
		if p.Committed >= 0 && (age == Unknown || p.CommitAge < age) {
			age = p.CommitAge
		}
	}
	return age
}

// stableFor returns the time since the last rebalance.
func (g *group) stableFor() time.Duration {
	if len(g.Rebalances) == 0 {
		return longest
	}
	return g.Rebalances[len(g.Rebalances)-1].Ago
}

// interruptedAt returns the time of the last rebalance that made the members wait. The tracks show which other ones
// changed an owner.
func (g *group) interruptedAt() time.Duration {
	for _, r := range slices.Backward(g.Rebalances) {
		if r.Waited >= minSpan || r.Emptied {
			return g.now - r.Ago
		}
	}
	return -longest
}

func (g *group) behind() (tracks []*track) {
	for _, m := range g.members {
		tracks = append(tracks, m.behind...)
	}
	return tracks
}

// Missing returns the number of partitions whose leader did not report.
func (s Sample) Missing() (n int) {
	for _, p := range s.Partitions {
		if p.Log == nil {
			n++
		}
	}
	return n
}

// IsComplete reports whether a measurement can end. That of a group without lag ends with the first sample.
func IsComplete(m Measurement) bool {
	g := groupOf(m)
	switch {
	case m.Samples[len(m.Samples)-1].Missing() > m.Samples[0].Missing() && g.length < LongestWindow:
		return false // a busy leader may respond again
	case g.length >= Window || g.NoController || lagOf(g.tracks) == 0:
		return true
	case g.length < shortWindow:
		return false
	case g.isStopped():
		// A recent commit may be that of a consumer that is no member and commits rarely, so keep measuring.
		return g.lastCommitAge() == Unknown || g.lastCommitAge() > longestCommitInterval
	}
	return len(g.behind()) == 0
}

// Diagnose explains a measurement. The report has at least one finding.
func Diagnose(m Measurement) *Report {
	g := groupOf(m)
	total := m.Samples[len(m.Samples)-1].Total()
	r := &Report{Seconds: g.length.Seconds(), Records: total.Records, Findings: g.findings(), Unmeasured: total.Unmeasured,
		Notes: append(total.Notes(), g.notes(total)...)}
	measured := func(rate *float64) *float64 {
		if g.length == 0 || len(g.tracks) == 0 {
			return nil
		}
		return rate
	}
	written, read, allRead := 0.0, 0.0, true
	for _, m := range g.members {
		written += m.written
		if m.read == nil {
			allRead = false
		} else {
			read += *m.read
		}
		if m.id != "" {
			r.Members = append(r.Members, MemberReport{ID: m.id, Host: m.host, Partitions: len(m.tracks), Records: m.counted(),
				WriteRate: measured(&m.written), ReadRate: measured(m.read)})
		}
	}
	r.WriteRate = measured(&written)
	if allRead {
		r.ReadRate = measured(&read)
	}
	r.CatchUpSeconds, r.RetentionSeconds = g.untilCaughtUp(), g.untilDeletion()
	oldest := Unknown
	for _, t := range g.tracks {
		oldest = max(oldest, t.age())
		if t.counted() > 0 {
			r.Partitions = append(r.Partitions, t.report())
		}
	}
	if oldest != Unknown {
		r.OldestUnreadSeconds = new(oldest.Seconds())
	}
	slices.SortStableFunc(r.Partitions, func(a, b PartitionReport) int { return cmp.Compare(b.Records, a.Records) })
	r.Partitions = r.Partitions[:min(len(r.Partitions), maxPartitions)]
	return r
}

func (t *track) report() PartitionReport {
	p := t.last()
	r := PartitionReport{Topic: p.Topic, Partition: p.Partition.Partition, Member: p.Owner, End: int64(p.Log.End), Records: t.counted(),
		WriteRate: new(t.writeRate())}
	if p.Committed >= 0 {
		r.Committed = new(int64(p.Committed))
	}
	if p.fetch != nil {
		r.Fetched = new(int64(p.fetch.Reached))
	}
	return r
}

// untilCaughtUp returns the seconds that the last member needs, or nil unless all that are behind catch up.
func (g *group) untilCaughtUp() (last *float64) {
	for _, m := range g.members {
		if len(m.behind) == 0 {
			continue
		}
		if !m.catchesUp() {
			return nil
		}
		if needs := float64(m.lag()) / (*m.read - m.load()); last == nil || needs > *last {
			last = &needs
		}
	}
	return last
}

// untilDeletion returns the seconds until retention can delete an unread record, or nil. A member whose rate is not
// known counts as one that reads nothing.
func (g *group) untilDeletion() (first *float64) {
	for _, m := range g.members {
		fractionRead := 0.0
		if m.read != nil && *m.read > 0 && len(m.stalled) == 0 {
			fractionRead = *m.read / max(m.load(), *m.read)
		}
		for _, t := range m.behind {
			if left, ok := t.untilDeletion(fractionRead); ok && (first == nil || left.Seconds() < *first) {
				first = new(left.Seconds())
			}
		}
	}
	return first
}

// notes returns what limits the numbers, beyond the notes of the total.
func (g *group) notes(total Total) (notes []string) {
	if more := g.unmeasured - total.Unmeasured; more > 0 {
		notes = append(notes, fmt.Sprintf("The rates and findings omit %s whose leader did not respond throughout.", display.Count(more, "partition")))
	}
	if skipped, ago := g.skipped(); skipped != "" && ago > recentSkip {
		notes = append(notes, skipped)
	}
	if g.lastCommitAge() == Unknown && len(g.behind()) > 0 {
		notes = append(notes, "The group has never committed.")
	}
	compacted, withoutAge := false, 0
	for _, t := range g.tracks {
		compacted = compacted || t.lag() > 0 && t.inspection != nil && t.inspection.Compacted
		if t.isBehind && t.age() == Unknown {
			withoutAge++
		}
	}
	if compacted {
		notes = append(notes, "The numbers count offsets, so a compacted topic may have fewer records.")
	}
	if withoutAge > 0 {
		notes = append(notes, fmt.Sprintf("The age and the time until deletion omit %s whose next record has no timestamp or could not "+
			"be read in time.", display.Count(withoutAge, "partition")))
	}
	if i := slices.IndexFunc(g.members, func(m *member) bool { return m.idleQuota() != nil }); i >= 0 {
		notes = append(notes, fmt.Sprintf("%s is throttled by %s. That is no proven cause, because it has not committed the records "+
			"that it had already received.", g.members[i], g.members[i].idleQuota()))
	}
	return notes
}
