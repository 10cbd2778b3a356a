package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

const tableHead = `| Workload | System | Per second | Ratio | CPU µs | Ratio | p50 ms | Ratio | p99 ms | Ratio | Memory MB | JIT % |
|---|---|---:|---|---:|---|---:|---|---:|---|---:|---:|
`

const diskTableHead = `| Workload | System | Duration | Per second | p50 ms | p99 ms | Writes/s per node, with flush requests | Flushes/s per node | Bytes written per byte stored |
|---|---|---:|---:|---:|---:|---:|---:|---:|
`

// report collects the results of a run.
type report struct {
	tables    map[string]string // by table head
	lastHead  string            // of the last row printed
	diskRates []float64         // in MB/s
}

// add appends a row to a table, and prints it at once so that a later failure does not lose it.
func (r *report) add(head, row string) {
	if head != r.lastHead {
		fmt.Print("\n", head)
	}
	fmt.Print(row)
	r.tables[head], r.lastHead = cmp.Or(r.tables[head], "\n"+head)+row, head
}

func cpuMicros(r result) float64 { return r.cpu / 1e3 }
func perSecond(r result) float64 { return r.rate }

func figures(results []result, figure func(result) float64) (all []float64) {
	for _, r := range results {
		all = append(all, figure(r))
	}
	return all
}

// jitShare returns the median share of a side's CPU time that JIT compilers used.
func (s *side) jitShare() float64 {
	var shares []float64
	for _, r := range s.results {
		shares = append(shares, r.jit)
	}
	return median(shares)
}

// row formats the medians of a side, and its ratios to the baseline if both were warm.
func row(s, base *side) string {
	bothWarm := measure.IsJITWarm(s.jitShare()) && measure.IsJITWarm(base.jitShare())
	cells := func(figure func(result) float64) string {
		own, others := figures(s.results, figure), figures(base.results, figure)
		if median(own) == 0 {
			return " | |"
		}
		relative := measure.NotWarm
		if bothWarm {
			relative = ratio(own, others)
		}
		return fmt.Sprintf(" %s | %s |", formatFigure(median(own)), relative)
	}
	return fmt.Sprintf("| %s | %s |%s%s%s%s %d | %.0f |\n", s.name, s.Name,
		cells(perSecond),
		cells(cpuMicros),
		cells(func(r result) float64 { return r.p50.Seconds() * 1e3 }),
		cells(func(r result) float64 { return r.p99.Seconds() * 1e3 }),
		s.results[len(s.results)-1].peak/1e6, 100*s.jitShare())
}

// formatFigure prints a positive number with at least three significant digits, so that readers can
// reproduce a ratio from the table.
func formatFigure(x float64) string {
	decimals := max(0, 2-int(math.Floor(math.Log10(x))))
	return fmt.Sprintf("%.*f", decimals, x)
}

// describe states the conditions of a run. disk has the measured rates in MB/s.
func describe(o options, lines []workload, disk []float64) (string, error) {
	text, err := measure.DescribeSetup(o.bins[0])
	text += fmt.Sprintf(" %d rounds of %v.\n", o.rounds, o.length)
	if anyPaced(lines) {
		text += fmt.Sprintf("\nFixed rate: %d records/s.\n", o.rate)
	}
	if len(disk) > 0 {
		text += fmt.Sprintf("\nDisk: %.0f MB/s (%.0f-%.0f) of synced appends, or %.0f MB/s for each of three replicas.\n",
			median(disk), slices.Min(disk), slices.Max(disk), median(disk)/nodes)
	}
	return text, err
}

func median(xs []float64) float64 {
	s := slices.Sorted(slices.Values(xs))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

// ratio formats the ratio of the medians, and the range of the per-round ratios, which always
// contains it. The baseline itself has no range.
func ratio(xs, base []float64) string {
	if slices.Equal(xs, base) {
		return "1"
	}
	var rs []float64
	for i := range xs {
		rs = append(rs, xs[i]/base[i])
	}
	return fmt.Sprintf("%.2f (%.2f-%.2f)", median(xs)/median(base), slices.Min(rs), slices.Max(rs))
}
