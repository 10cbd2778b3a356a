package groups

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// duplicate is a record that was received twice.
type duplicate struct {
	phase         int
	first, second line
}

// timelineEntry is one line of a timeline.
type timelineEntry struct {
	at   time.Time
	text string
}

// member returns the member that logged the line. Messages begin with "[<group>_<member>], ".
func (l line) member() string {
	if l.Member != "" {
		return l.Member
	}
	name, _, _ := strings.Cut(strings.TrimPrefix(l.Message, "["), "]")
	return memberOf(name)
}

// Consumer log messages that mark the steps of a rebalance.
const (
	commitMessage  = "Committing all offsets"
	releaseMessage = "Releasing partition ownership"
)

// handover describes how a partition moved from a record's first consumer to the next owner.
type handover struct {
	taken, gone, claimed time.Time // first owner's claim and release, and next owner's claim
	commits, releases    int64     // start of the first owner's last commit and release, in ms
	committed            int64     // first owner's last acknowledged commit or initial offset, or -1
	found                int64     // committed offset at the next owner's claim, or -1
}

// handoverOf reconstructs the handover that followed the first delivery of a record.
func handoverOf(d duplicate, all []line, history []znodeChange) handover {
	s := handover{committed: -1, found: -1}
	for _, m := range history {
		switch {
		case m.partition != d.first.Partition:
		case m.what == "offset":
			if n, err := strconv.ParseInt(m.value, 10, 64); err == nil && (s.claimed.IsZero() || m.at.UnixMilli() <= d.first.At) {
				s.found = n
			}
		case m.what != "owner":
		case m.value == d.first.Member && m.at.UnixMilli() <= d.first.At:
			s = handover{taken: m.at, committed: s.found, found: s.found}
		case s.taken.IsZero() || !s.claimed.IsZero():
		case s.gone.IsZero() && m.value != d.first.Member:
			s.gone = m.at
			if m.value != "" {
				s.claimed = m.at
			}
		case !s.gone.IsZero() && m.value != "" && m.at.UnixMilli() > d.first.At:
			s.claimed = m.at
		}
	}
	for _, l := range all {
		at := time.UnixMilli(l.At)
		switch {
		case l.member() != d.first.Member || at.Before(s.taken.Truncate(time.Millisecond)) || at.After(s.gone):
		case l.Event == "wrote" && l.Partition == d.first.Partition:
			s.committed = l.Offset
		case l.Event == "trace" && strings.Contains(l.Message, commitMessage):
			s.commits = l.At
		case l.Event == "trace" && strings.Contains(l.Message, releaseMessage):
			s.releases = l.At
		}
	}
	return s
}

// causedByClient reports whether the first owner released the partition cleanly but delivered the
// record after starting its last commit. A 0.8.2.2 consumer clears its queues before committing,
// but still delivers what its iterator has already dequeued.
func (s handover) causedByClient(d duplicate) bool {
	return s.commits > 0 && s.releases >= s.commits && d.first.At >= s.commits && s.committed == s.found && d.first.Offset >= s.committed
}

// logDuplicates logs the handover behind each run of duplicates, and returns which ones the client
// caused.
func logDuplicates(b *testing.B, twice []duplicate, all []line, history []znodeChange, began time.Time) []bool {
	own := make([]bool, len(twice))
	ms := func(at int64) string { return fmt.Sprintf("+%.3f", float64(at-began.UnixMilli())/1000) }
	type key struct {
		phase, partition int
		first, second    string
	}
	runs := map[key][]int{}
	var order []key
	for i, d := range twice {
		k := key{d.phase, int(d.first.Partition), d.first.Member, d.second.Member}
		if runs[k] == nil {
			order = append(order, k)
		}
		runs[k] = append(runs[k], i)
	}
	for _, k := range order {
		run := runs[k]
		owns := 0
		var s handover
		for _, i := range run {
			s = handoverOf(twice[i], all, history)
			own[i] = s.causedByClient(twice[i])
			if own[i] {
				owns++
			}
		}
		first, last := twice[run[0]], twice[run[len(run)-1]]
		b.Logf(
			"phase %d, partition %d, %d records from %d to %d: %s received them %s to %s, %s %s to %s; "+
				"%s began to commit %s, to release %s, and committed %d; the next owner claimed %s and found %d; %d handed out after the client's own last commit",
			k.phase, k.partition, len(run), first.first.Offset, last.first.Offset, k.first, ms(first.first.At), ms(last.first.At), k.second, ms(first.second.At), ms(last.second.At),
			k.first, ms(s.commits), ms(s.releases), s.committed, ms(s.claimed.UnixMilli()), s.found, owns)
		if owns == len(run) || k.phase == 1 {
			continue
		}
		for _, t := range timeline(all, history, int32(k.partition), []string{k.first, k.second}, time.UnixMilli(first.first.At-1500), time.UnixMilli(last.second.At+500)) {
			b.Logf("    %s %s", ms(t.at.UnixMilli()), t.text)
		}
	}
	return own
}

// timeline returns the events of a partition and some members in a time range.
func timeline(all []line, history []znodeChange, partition int32, members []string, from, to time.Time) []timelineEntry {
	var out []timelineEntry
	for _, l := range all {
		at := time.UnixMilli(l.At)
		if l.Event == "" || at.Before(from) || at.After(to) || !slices.Contains(members, l.member()) {
			continue
		}
		switch {
		case l.Event == "wrote" && (l.Partition == partition || partition < 0):
			out = append(out, timelineEntry{at, fmt.Sprintf("%s: %d is committed for partition %d", l.member(), l.Offset, l.Partition)})
		case l.Event != "wrote":
			out = append(out, timelineEntry{at, l.member() + ": " + l.Event + " " + l.Message})
		}
	}
	for _, m := range history {
		if m.at.Before(from) || m.at.After(to) || m.what != "ids" && m.partition != partition && partition >= 0 {
			continue
		}
		out = append(out, timelineEntry{m.at, fmt.Sprintf("znode: %s %d %q", m.what, m.partition, m.value)})
	}
	slices.SortStableFunc(out, func(a, b timelineEntry) int { return a.at.Compare(b.at) })
	return out
}

// logKill logs how the killed members' partitions were reassigned.
func logKill(b *testing.B, s system, all []line, history []znodeChange, killed, owned time.Time) {
	since := func(at time.Time) string { return fmt.Sprintf("+%.3f", at.Sub(killed).Seconds()) }
	end := owned.Add(2 * time.Second)
	out := s.serverLines(os.ReadFile, killed, end)
	before := ""
	type steps struct{ attempt, commits, releases, lastClaim time.Time }
	member := map[string]*steps{}
	step := func(name string) *steps {
		if member[name] == nil {
			member[name] = &steps{}
		}
		return member[name]
	}
	for _, m := range history {
		switch {
		case m.what == "ids" && m.at.After(killed) && m.at.Before(end):
			out = append(out, timelineEntry{m.at, "ids are without " + missing(before, m.value) + " and with " + missing(m.value, before)})
		case m.what == "owner" && m.at.After(killed) && !m.at.After(owned) && m.value != "":
			step(m.value).lastClaim = m.at
		}
		if m.what == "ids" {
			before = m.value
		}
	}
	for _, l := range all {
		at := time.UnixMilli(l.At)
		if at.Before(killed) || at.After(owned) {
			continue
		}
		switch {
		case l.Event == "attempt":
			step(l.member()).attempt = at
		case strings.Contains(l.Message, commitMessage):
			step(l.member()).commits = at
		case strings.Contains(l.Message, releaseMessage):
			step(l.member()).releases = at
		}
	}
	for name, m := range member {
		out = append(out, timelineEntry{m.attempt, fmt.Sprintf("%s begins its last attempt; it commits %s, releases %s, has its last partition %s", name, since(m.commits),
			since(m.releases), since(m.lastClaim))})
	}
	out = append(out, timelineEntry{owned, "all partitions are owned again"})
	slices.SortStableFunc(out, func(a, b timelineEntry) int { return a.at.Compare(b.at) })
	b.Logf("five members were killed:")
	for _, t := range out {
		b.Logf("    %s %s", since(t.at), t.text)
	}
}

// missing lists the words of the first string that are not in the second.
func missing(from, of string) string {
	has := strings.Fields(of)
	return fmt.Sprint(slices.DeleteFunc(strings.Fields(from), func(w string) bool { return slices.Contains(has, w) }))
}
