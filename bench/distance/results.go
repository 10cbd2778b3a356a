package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

const tableHead = `| Round trip | Operation | Clients | Peer | Peer, ms | barnabas, ms | Ratio | Peer's JIT % |
|---:|---|---:|---|---:|---:|---|---:|
`

// report collects the table's rows, and a paragraph on each peer's warm-up.
type report struct{ rows, warmUps string }

// addRow also prints the row, so that a later failure does not lose it.
func (out *report) addRow(r row) {
	fmt.Print(r)
	out.rows += r.String()
}

func (out *report) addWarmUp(peer string, took, limit time.Duration) {
	out.warmUps += fmt.Sprintf("\nWarm-up of %s: %.0f s.", peer, took.Seconds())
	if took >= limit {
		out.warmUps += " It reached `-jit-time`, so the peer may not have been warm."
	}
	out.warmUps += "\n"
}

// row is one operation at one distance and concurrency.
type row struct {
	operation operation
	peer      string
	roundTrip time.Duration
	clients   int

	ours, theirs []float64 // mean milliseconds of each round
	compiling    []float64 // the share of the peer's CPU time that its JIT compilers used in each round
}

// add records a system's round. It fails if an operation that needs another node took less than a
// round trip, because some traffic must then have bypassed the delay.
func (r *row) add(system string, took sample, compiling float64) error {
	if slices.ContainsFunc(took, func(client []time.Duration) bool { return len(client) == 0 }) {
		return errors.New("a client completed no operation in a round; raise -time")
	}
	isPeer := system == r.peer
	isLocal := isPeer && r.operation.localOnPeer
	if !isLocal && took.fastest() < r.roundTrip {
		return fmt.Errorf("the delay is not in force: an operation took %v", took.fastest())
	}
	if isPeer {
		r.theirs = append(r.theirs, took.meanMillis())
		r.compiling = append(r.compiling, compiling)
	} else {
		r.ours = append(r.ours, took.meanMillis())
	}
	return nil
}

// String formats the row for tableHead. The cells of a system that did not run are empty.
func (r row) String() string {
	cell := func(format string, rounds []float64, scale float64) string {
		if rounds == nil {
			return ""
		}
		return fmt.Sprintf(format, scale*mean(rounds))
	}
	return fmt.Sprintf("| %g ms | %s | %d | %s | %s | %s | %s | %s |\n",
		float64(r.roundTrip)/float64(time.Millisecond), r.operation.name, r.clients, r.peer,
		cell("%.2f", r.theirs, 1), cell("%.2f", r.ours, 1), r.ratio(), cell("%.0f", r.compiling, 100))
}

// ratio formats the ratio of the means, and the range of the rounds' ratios, if the peer was warm.
func (r row) ratio() string {
	if r.ours == nil || r.theirs == nil {
		return ""
	}
	if !measure.IsJITWarm(mean(r.compiling)) {
		return measure.NotWarm
	}
	var ratios []float64
	for i := range r.ours {
		ratios = append(ratios, r.ours[i]/r.theirs[i])
	}
	return fmt.Sprintf("%.2f (%.2f-%.2f)", mean(r.ours)/mean(r.theirs), slices.Min(ratios), slices.Max(ratios))
}

func mean[T float64 | time.Duration](values []T) float64 {
	var sum T
	for _, v := range values {
		sum += v
	}
	return float64(sum) / float64(len(values))
}
