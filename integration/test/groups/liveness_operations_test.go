package groups

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// operation is planned work on a group of JVM consumers, during which nothing fails.
type operation struct {
	name, topic         string
	members, partitions int
	maxRebalances       int // on barnabas
}

var (
	rollingDeploy  = operation{"Rolling deploy: 5 of 30 members", "deploy", 30, 60, 30}
	clientUpgrade  = operation{"Upgrade of 3 members to KafkaConsumer", "upgrade", 3, 12, 30}
	brokerRestarts = operation{"Clean restart of each broker", "restart", 6, 12, 0}

	operations = []operation{rollingDeploy, clientUpgrade, brokerRestarts}
)

// cost is what an operation did to its group on one system.
type cost struct {
	rebalances, failed, skipped, duplicates int
	longestPause                            time.Duration
}

// costOf evaluates a trace whose only window is the operation.
func costOf(t *trace) (c cost) {
	w := t.Windows[0]
	for _, at := range t.Rebalances {
		if at >= w.From {
			c.rebalances++
		}
	}
	for _, f := range t.Failures {
		if f.At >= w.From {
			c.failed++
		}
	}
	for _, o := range t.outcomes() {
		c.duplicates += o.duplicates
		c.longestPause = max(c.longestPause, o.pause(w))
	}
	c.skipped = t.skippedSince(w.From)
	return c
}

// skippedSince counts the records that nobody received, after each stream's position at a time. A
// group that is still starting has no offsets, and skips records in its rebalances on either system.
func (t *trace) skippedSince(from time.Duration) (skipped int) {
	position, rest := map[stream]int64{}, trace{Windows: t.Windows}
	for _, d := range t.Deliveries {
		if d.At < from {
			position[d.stream] = d.Offset
		}
	}
	for _, d := range t.Deliveries {
		if d.Offset >= position[d.stream] {
			rest.Deliveries = append(rest.Deliveries, d)
		}
	}
	for _, o := range rest.outcomes() {
		skipped += o.skipped
	}
	return skipped
}

// operationsHeader begins the Markdown table whose rows compare returns.
const operationsHeader = "| Operation | Member rebalances | Longest pause (s) | Skipped | Duplicates | Failures |\n|---|---:|---:|---:|---:|---:|\n"

// compare returns an operation's row of the report, and what barnabas did wrong.
func (op operation) compare(traces [2]*trace) (row string, violations []string) {
	theirs, ours := costOf(traces[kafka]), costOf(traces[barnabas])
	atMost := func(what string, got, limit int) {
		if got > limit {
			violations = append(violations, fmt.Sprintf("%s: %d %s, want at most %d", op.name, got, what, limit))
		}
	}
	atMost("rebalances", ours.rebalances, op.maxRebalances)
	atMost("ms of pause", int(ours.longestPause.Milliseconds()), int((theirs.longestPause + extraPause).Milliseconds()))
	atMost("skipped records", ours.skipped, 0)
	atMost("duplicates", ours.duplicates, theirs.duplicates)
	atMost("failures", ours.failed, 0)
	return fmt.Sprintf("| %s | %d / %d | %.1f / %.1f | %d / %d | %d / %d | %d / %d |\n", op.name, theirs.rebalances, ours.rebalances,
		theirs.longestPause.Seconds(), ours.longestPause.Seconds(), theirs.skipped, ours.skipped, theirs.duplicates, ours.duplicates,
		theirs.failed, ours.failed), violations
}

func TestOperationsFindEachRegression(t *testing.T) {
	baseline := func() *trace {
		tr := &trace{Windows: []window{{From: 2 * time.Second, To: 10 * time.Second}}, Rebalances: []time.Duration{time.Second}}
		for n := range int64(50) {
			tr.Deliveries = append(tr.Deliveries, delivery{Offset: n, At: time.Duration(n) * produceEvery})
		}
		return tr
	}
	for _, op := range operations {
		for want, edit := range map[string]func(*trace){
			"": func(tr *trace) { tr.Deliveries[3].Offset-- }, // before the operation
			"rebalances": func(tr *trace) {
				for range op.maxRebalances + 1 {
					tr.Rebalances = append(tr.Rebalances, 3*time.Second)
				}
			},
			"ms of pause":  func(tr *trace) { tr.Deliveries = tr.Deliveries[:30] },
			"1 skipped":    func(tr *trace) { tr.Deliveries[49].Offset++ },
			"1 duplicates": func(tr *trace) { tr.Deliveries[49].Offset-- },
			"1 failures":   func(tr *trace) { tr.Failures = []failure{{At: 3 * time.Second}} },
		} {
			ours := baseline()
			edit(ours)
			row, violations := op.compare([2]*trace{baseline(), ours})
			if got := strings.Join(violations, "\n"); !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("got %q, want %q\n%s%s", got, want, operationsHeader, row)
			}
		}
	}
}
