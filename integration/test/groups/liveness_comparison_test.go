package groups

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// extraPause is how much longer than on Kafka a partition may pause.
const extraPause = 2 * time.Second

// The topic that all readers share, and its partitions before it grows.
const mainTopic, mainPartitions = "t-main", 6

// Indexes of the two systems.
const kafka, barnabas = 0, 1

// figures is one row of a report.
type figures struct {
	pauses                      [2][]time.Duration // of each stream in each window
	excess                      time.Duration      // by which a pause on barnabas exceeded its counterpart
	skipped, duplicates, failed [2]int
}

// comparison accumulates the results of schedules, by reader and by event.
type comparison struct {
	readers, events rows
	total           figures
}

type rows map[string]*figures

func (r rows) row(name string) *figures {
	if r[name] == nil {
		r[name] = new(figures)
	}
	return r[name]
}

func newComparison() *comparison { return &comparison{readers: rows{}, events: rows{}} }

// add takes the traces of one schedule and returns where a partition fared worse on barnabas.
func (c *comparison) add(traces [2]*trace) (violations []string) {
	outcomes := [2]map[stream]outcome{traces[kafka].outcomes(), traces[barnabas].outcomes()}
	for _, s := range streamsOf(outcomes[kafka], outcomes[barnabas]) {
		theirs, ours, reader := outcomes[kafka][s], outcomes[barnabas][s], c.readers.row(s.Reader)
		if ours.skipped > theirs.skipped || ours.lateStart > theirs.lateStart {
			violations = append(violations, fmt.Sprintf("%v: skipped %d records at the start and %d later; on Kafka %d and %d",
				s, ours.lateStart, ours.skipped, theirs.lateStart, theirs.skipped))
		}
		for system, o := range []outcome{theirs, ours} {
			for _, f := range []*figures{reader, &c.total} {
				f.skipped[system] += o.skipped + o.lateStart
				f.duplicates[system] += o.duplicates
			}
		}
		for i, w := range traces[barnabas].Windows {
			if !slices.Contains(w.Written, s.partition) {
				continue
			}
			if awaitsRebalance(s, w, ours) && awaitsRebalance(s, traces[kafka].Windows[i], theirs) {
				continue
			}
			want, got := theirs.pause(traces[kafka].Windows[i]), ours.pause(w)
			if assignsByLeader(s.Reader) {
				rank := slices.Index(byPause(outcomes[barnabas], s, w), s)
				theirWindow := traces[kafka].Windows[i]
				want = outcomes[kafka][byPause(outcomes[kafka], s, theirWindow)[rank]].pause(theirWindow)
			}
			bound := want
			if s.Reader == generatedIDs {
				theirWindow := traces[kafka].Windows[i]
				ranked := byPause(outcomes[kafka], s, theirWindow)
				bound = outcomes[kafka][ranked[len(ranked)-1]].pause(theirWindow)
			}
			if got > bound+extraPause {
				violations = append(violations, fmt.Sprintf("%v: paused %.1f s after step %d (%s); on Kafka %.1f s", s, got.Seconds(), i, w.Event, bound.Seconds()))
			}
			for _, f := range []*figures{reader, c.events.row(string(w.Event)), &c.total} {
				f.pauses[kafka], f.pauses[barnabas] = append(f.pauses[kafka], want), append(f.pauses[barnabas], got)
				f.excess = max(f.excess, got-bound)
			}
		}
	}
	for system, t := range traces {
		for _, f := range t.Failures {
			if f.At >= t.Windows[0].From {
				c.readers.row(f.Reader).failed[system]++
				c.total.failed[system]++
			}
		}
	}
	return violations
}

// generatedIDs is the reader whose partitions barnabas assigns. A member may own more of them than on
// Kafka, so its pauses are bounded by the longest there.
const generatedIDs = "JVM 0.8.2, generated IDs"

// assignsByLeader reports whether a library orders partitions by leader. The systems elect different
// leaders, so its members own different partitions on each, and pauses are compared by rank.
func assignsByLeader(reader string) bool {
	return strings.HasPrefix(reader, "pykafka") || strings.HasPrefix(reader, "wvanbergen")
}

// awaitsRebalance reports whether pykafka has not noticed an added partition when brokers restart. On
// either system it does so only at its next rebalance, which a restart causes only on Kafka.
func awaitsRebalance(s stream, w window, o outcome) bool {
	restarts := w.Event == restartBrokers || w.Event == restartController
	unread := len(o.progress) == 0 || o.progress[0] > w.From
	return strings.HasPrefix(s.Reader, "pykafka") && s.partition == partition{mainTopic, mainPartitions} && restarts && unread
}

// byPause returns the streams of s's reader and topic, in order of their pause in a window.
func byPause(outcomes map[stream]outcome, s stream, w window) (streams []stream) {
	for _, p := range w.Written {
		if p.Topic == s.Topic {
			streams = append(streams, stream{s.Reader, p})
		}
	}
	slices.SortStableFunc(streams, func(a, b stream) int { return int(outcomes[a].pause(w) - outcomes[b].pause(w)) })
	return streams
}

// checkTotals returns the totals in which barnabas is not better than Kafka.
func (c *comparison) checkTotals() (violations []string) {
	check := func(what string, n [2]int) {
		if n[barnabas] >= n[kafka] && n[barnabas] > 0 {
			violations = append(violations, fmt.Sprintf("%d %s in total; on Kafka %d", n[barnabas], what, n[kafka]))
		}
	}
	check("duplicates", c.total.duplicates)
	check("failed rebalances", c.total.failed)
	return violations
}

func meanSeconds(all []time.Duration) (mean float64) {
	for _, d := range all {
		mean += d.Seconds() / float64(len(all))
	}
	return mean
}

// String returns the Markdown tables of docs/dev/LIVENESS.md. Pairs are Kafka / barnabas.
func (c *comparison) String() string {
	var b strings.Builder
	row := func(name string, f *figures, counts ...[2]int) {
		fmt.Fprintf(&b, "| %s | %.1f / %.1f | %.1f |", name, meanSeconds(f.pauses[kafka]), meanSeconds(f.pauses[barnabas]), f.excess.Seconds())
		for _, n := range counts {
			fmt.Fprintf(&b, " %d / %d |", n[kafka], n[barnabas])
		}
		b.WriteString("\n")
	}
	b.WriteString("| Reader | Mean pause (s) | Worst excess (s) | Skipped | Duplicates | Failed rebalances |\n|---|---:|---:|---:|---:|---:|\n")
	for _, name := range slices.Sorted(maps.Keys(c.readers)) {
		f := c.readers[name]
		row(name, f, f.skipped, f.duplicates, f.failed)
	}
	row("**Total**", &c.total, c.total.skipped, c.total.duplicates, c.total.failed)
	b.WriteString("\n| Event | Mean pause (s) | Worst excess (s) |\n|---|---:|---:|\n")
	for _, e := range events {
		row(string(e), c.events.row(string(e)))
	}
	return b.String()
}

func TestComparisonFindsEachRegression(t *testing.T) {
	const second = time.Second
	old, created := stream{"g", partition{"old", 0}}, stream{"g", partition{"new", 0}}
	// The baseline pauses for 7 s after a kill. A topic is created at 20 s.
	baseline := func(edit func(*delivery) (copies int)) *trace {
		tr := &trace{Windows: []window{
			{Event: kill, From: 10 * second, To: 20 * second, Written: []partition{old.partition}},
			{Event: createTopics, From: 20 * second, To: 30 * second, Written: []partition{old.partition, created.partition}},
		}}
		for s, first := range map[stream]time.Duration{old: 0, created: 20 * second} {
			for at := first; at < 30*second; at += produceEvery {
				d := delivery{stream: s, Offset: int64((at - first) / produceEvery), At: at}
				if at > 10*second {
					d.At = max(at, 17*second)
				}
				for range edit(&d) {
					tr.Deliveries = append(tr.Deliveries, d)
				}
			}
		}
		return tr
	}
	stall := func(from, to time.Duration) func(*delivery) int {
		return func(d *delivery) int {
			if d.stream == old && d.At > from {
				d.At = max(d.At, to)
			}
			return 1
		}
	}
	deliver := func(copies int, s stream, from, to int64) func(*delivery) int {
		return func(d *delivery) int {
			if d.stream == s && d.Offset >= from && d.Offset < to {
				return copies
			}
			return 1
		}
	}
	unchanged := stall(0, 0)
	for name, tc := range map[string]struct {
		edit     func(*delivery) int
		failures []failure
		want     string
	}{
		"equal":                         {edit: unchanged},
		"pause within the bound":        {edit: stall(10*second, 19*second)},
		"longer pause":                  {edit: stall(10*second, 19500*time.Millisecond), want: "paused 9.5 s after step 0"},
		"short pause after other event": {edit: stall(22*second, 25*second), want: "paused 3.0 s after step 1"},
		"stall until the end":           {edit: deliver(0, old, 126, 999), want: "paused 5.0 s"},
		"partition never read":          {edit: deliver(0, created, 0, 999), want: "new-0: paused 10.0 s"},
		"skipped record":                {edit: deliver(0, old, 60, 61), want: "and 1 later"},
		"late start":                    {edit: deliver(0, created, 0, 3), want: "skipped 3 records at the start"},
		"duplicates":                    {edit: deliver(2, old, 60, 64), want: "4 duplicates"},
		"failed rebalance":              {edit: unchanged, failures: []failure{{"g", 11 * second}}, want: "1 failed rebalances"},
	} {
		c, ours := newComparison(), baseline(tc.edit)
		ours.Failures = tc.failures
		got := strings.Join(append(c.add([2]*trace{baseline(unchanged), ours}), c.checkTotals()...), "\n")
		if !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q\n%v", name, got, tc.want, c)
		}
	}
}
