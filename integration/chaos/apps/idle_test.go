package apps

import (
	"slices"
	"testing"
	"time"
)

func atSeconds(all ...int) (times []time.Time) {
	for _, n := range all {
		times = append(times, second(n))
	}
	return times
}

func idleFor(from, evident, until int) []Idle {
	return []Idle{{From: second(from), Evident: second(evident), Until: second(until)}}
}

func TestIdlePeriods(t *testing.T) {
	gap := atSeconds(9, 10, 11, 50, 51)
	for name, c := range map[string]struct {
		history workHistory
		want    []Idle
	}{
		"a steady producer":  {workHistory{producer: true, signs: atSeconds(45, 48, 51)}, nil},
		"a silent producer":  {workHistory{producer: true, signs: gap}, idleFor(11, 14, 50)},
		"silent to the end":  {workHistory{producer: true, signs: atSeconds(11)}, idleFor(11, 14, 51)},
		"no sign at all":     {workHistory{producer: true}, nil},
		"no records to read": {workHistory{signs: gap, waits: []wait{{second(10), second(11)}, {second(51), second(51)}}}, nil},
		"a backlog":          {workHistory{signs: gap, waits: []wait{{second(10), second(50)}}}, idleFor(11, 14, 50)},
		"later records": {
			workHistory{signs: gap, waits: []wait{{second(20), second(50)}, {second(30), second(50)}}}, idleFor(20, 23, 50)},
		"killed": {workHistory{producer: true, signs: gap, interruptions: atSeconds(12)}, idleFor(11, 12, 50)},
		"killed at other times": {
			workHistory{producer: true, signs: gap, interruptions: atSeconds(5, 30)}, idleFor(11, 14, 50)},
		"rare commits": {workHistory{producer: true, signs: gap, usualGap: 20 * time.Second}, nil},
		"batches, as in the baseline": {
			workHistory{producer: true, signs: atSeconds(0, 5, 11, 17, 50)}, idleFor(17, 27, 50)},
	} {
		c.history.readyAt = second(8)
		c.history.stoppedAt = second(51)
		got := c.history.idlePeriods()
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// A listing of results has no times, and output that cannot be accounted for proves nothing.
func TestCommitsShowTheWorkWhereOutputCannot(t *testing.T) {
	commits := map[partition][]commit{{}: {{1, second(1)}, {2, second(2)}, {3, second(3)}, {5, second(40)}}}
	r := &Run{observer: &observer{groups: map[[2]string]*group{
		{"orders", "store"}: {name: "store", active: second(40), commits: commits},
	}}}
	sum := account{records: stored("abcde"), mentions: []mention{{at: second(7)}, {at: second(8)}}}
	sum.behind = sum.records[4:]
	sum.records[3].sent = second(3)
	for name, c := range map[string]struct {
		results, unchecked string
		want               []Idle
	}{
		"printed":   {want: idleFor(8, 11, 40)},
		"listed":    {results: "cat rows", want: idleFor(3, 6, 40)},
		"unchecked": {unchecked: "it prints nothing", want: idleFor(3, 6, 40)},
	} {
		a := &app{Name: "store", Topic: "orders", Results: c.results, feed: &feed{}}
		a.whyUnchecked = c.unchecked
		a.stoppedAt = second(40)
		r.apps = []*app{a}
		got := r.workHistoryOf(a, sum).idlePeriods()
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
