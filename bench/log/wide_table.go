package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

// farBehind is the ratio of CPU times above which the summary counts a row.
const farBehind = 1.25

// wideRow has the rounds of one workload.
type wideRow struct {
	name, about string
	own         []result // of the last binary; nil if the workload failed
	first       []result // of the first binary
	peer        []result // nil if the run has no peers
	peerName    string
	jit         float64 // the peer's share
}

// cpuRatio divides the row's own CPU time by that of other rounds.
func (r wideRow) cpuRatio(others []result) float64 {
	return median(figures(r.own, cpuMicros)) / median(figures(others, cpuMicros))
}

// rank is higher for a worse row. A peer that was not warm makes it too low.
func (r wideRow) rank() float64 {
	switch {
	case r.own == nil:
		return math.Inf(1)
	case r.peer == nil:
		return 0
	}
	return r.cpuRatio(r.peer)
}

// wideTable is the result of a wide comparison.
type wideTable struct {
	rows      []wideRow
	twoBuilds bool
}

func (t wideTable) columns() []string {
	columns := []string{"Workload", "Operation", "Peer", "CPU ÷ peer", "CPU µs", "Peer's CPU µs", "Per second", "Peer's per second", "JIT %"}
	if t.twoBuilds {
		columns = append(columns, "CPU ÷ earlier build", "Rate ÷ earlier build")
	}
	return columns
}

func tableLine(cells []string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

func (t wideTable) head() string {
	return tableLine(t.columns()) + strings.Repeat("|---", len(t.columns())) + "|\n"
}

func (t wideTable) format(r wideRow) string {
	medianOf := func(results []result, figure func(result) float64) string {
		if results == nil {
			return ""
		}
		return formatFigure(median(figures(results, figure)))
	}
	ratioTo := func(others []result, figure func(result) float64) string {
		if others == nil {
			return ""
		}
		return ratio(figures(r.own, figure), figures(others, figure))
	}
	toPeer, share := ratioTo(r.peer, cpuMicros), ""
	if r.peer != nil {
		share = fmt.Sprintf("%.0f", 100*r.jit)
	}
	switch {
	case r.own == nil:
		toPeer = "failed"
	case !measure.IsJITWarm(r.jit):
		toPeer = measure.NotWarm
	}
	cells := []string{"`" + r.name + "`", r.about, r.peerName, toPeer,
		medianOf(r.own, cpuMicros), medianOf(r.peer, cpuMicros), medianOf(r.own, perSecond), medianOf(r.peer, perSecond), share}
	if t.twoBuilds {
		cells = append(cells, ratioTo(r.first, cpuMicros), ratioTo(r.first, perSecond))
	}
	return tableLine(cells)
}

// String returns all rows, the worst first, and their summary.
func (t wideTable) String() string {
	text := t.head()
	for _, r := range slices.SortedStableFunc(slices.Values(t.rows), func(a, b wideRow) int { return cmp.Compare(b.rank(), a.rank()) }) {
		text += t.format(r)
	}
	return text + "\n" + t.summary()
}

func (t wideTable) summary() (text string) {
	var warm, cold, toFirst []float64
	for _, r := range t.rows {
		if r.own == nil {
			continue
		}
		toFirst = append(toFirst, r.cpuRatio(r.first))
		switch {
		case r.peer == nil:
		case measure.IsJITWarm(r.jit):
			warm = append(warm, r.cpuRatio(r.peer))
		default:
			cold = append(cold, r.cpuRatio(r.peer))
		}
	}
	if warm != nil {
		text += fmt.Sprintf("- Rows with a warm peer: %d. The geometric mean of their CPU ratios is **%.2f**. Above %v: **%d**.\n",
			len(warm), geometricMean(warm), farBehind, countFarBehind(warm))
	}
	if cold != nil {
		text += fmt.Sprintf("- Rows with a peer that was not warm: %d. Above %v even so: **%d**.\n", len(cold), farBehind, countFarBehind(cold))
	}
	if failed := len(t.rows) - len(toFirst); failed > 0 {
		text += fmt.Sprintf("- Rows that failed: %d.\n", failed)
	}
	if t.twoBuilds && toFirst != nil {
		text += fmt.Sprintf("- The geometric mean of the CPU ratios to the earlier build is **%.2f**.\n", geometricMean(toFirst))
	}
	return text
}

func geometricMean(xs []float64) float64 {
	sum := 0.0
	for _, x := range xs {
		sum += math.Log(x)
	}
	return math.Exp(sum / float64(len(xs)))
}

func countFarBehind(ratios []float64) (n int) {
	for _, ratio := range ratios {
		if ratio > farBehind {
			n++
		}
	}
	return n
}
