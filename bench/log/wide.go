package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

// compareWidely runs the workloads within -limit, prints each row when it is known, and writes the
// page. A failed workload has a row too, and fails the run.
func (b *bench) compareWidely(ctx context.Context, lines []workload) error {
	began, longestWarmUp := time.Now(), b.jitTime
	ctx, cancel := context.WithTimeoutCause(ctx, b.limit, errors.New("the run has reached its -limit"))
	defer cancel()
	table := wideTable{twoBuilds: len(b.bins) > 1}
	var failed []workload
	fmt.Print(table.head())
	for i, l := range lines {
		b.stopUnused(lines[i:])
		b.jitTime = min(longestWarmUp, b.warmUpShare(b.limit-time.Since(began), lines[i:]))
		row, err := b.measureWide(ctx, l, lines[i+1:])
		if err != nil {
			fmt.Fprintf(os.Stderr, "bench: %s: %v\n", l.name, err)
			failed = append(failed, l)
			b.recoverFromFailure()
		}
		table.rows = append(table.rows, row)
		fmt.Print(table.format(row))
		if b.verbose {
			fmt.Fprintf(os.Stderr, "%s: done after %v, with up to %v of warm-up\n", l.name, time.Since(began).Round(time.Second), b.jitTime.Round(time.Second))
		}
	}
	b.reset()
	setup, err := b.describeWide(time.Since(began))
	results := setup + "\n" + table.String()
	fmt.Print("\n", results)
	if b.results != "" {
		err = errors.Join(err, measure.ReplaceResults(b.results, results))
	}
	if failed != nil {
		err = errors.Join(err, fmt.Errorf("failed workloads: %s", names(failed)))
	}
	return errors.Join(err, b.crashes)
}

// warmUpShare returns how long the first of the remaining workloads may warm its peer. They share
// what their preparation, head starts and rounds will leave of the time. It is always positive.
func (o options) warmUpShare(left time.Duration, remaining []workload) time.Duration {
	const (
		betweenRounds = 150 * time.Millisecond // for topics, connections and syncs
		margin        = 45 * time.Second
	)
	left -= margin
	shares := 0
	for _, l := range remaining {
		rounds := (o.rounds+1)*len(o.bins) + o.rounds // each build has one for its warm-up
		left -= l.setupTime + l.headStart + time.Duration(rounds)*(o.length+betweenRounds)
		shares += warmUpShares[l.systems[0]]
	}
	own := warmUpShares[remaining[0].systems[0]]
	return max(left*time.Duration(own)/time.Duration(max(shares, 1)), o.length)
}

// warmUpShares reflects how much code each peer has to compile.
var warmUpShares = map[string]int{zookeeper: 1, oldKafka: 2, kafkaSecured: 2}

// stuckAfter is the time after which a workload fails, apart from its warm-up, so that it leaves time for the others.
const stuckAfter = 3 * time.Minute

// measureWide returns the row of a workload, also with an error. While the peer's warm-up time
// lasts, a measurement that it spent compiling is discarded.
func (b *bench) measureWide(ctx context.Context, l workload, rest []workload) (wideRow, error) {
	row := wideRow{name: l.name, about: l.about}
	if ctx.Err() != nil {
		return row, context.Cause(ctx)
	}
	sides, err := b.sides(ctx, l)
	if err != nil {
		return row, err
	}
	b.warmUpLeft = b.jitTime + l.headStart
	ctx, cancel := context.WithTimeoutCause(ctx, b.warmUpLeft+stuckAfter, errors.New("the workload is stuck"))
	defer cancel()
	defer b.stopDrivers() // they end with ctx
	for {
		_, err = b.measureRounds(ctx, l, sides)
		if err != nil {
			return row, errors.Join(err, context.Cause(ctx))
		}
		b.warmUpLeft -= time.Duration(len(sides)*b.rounds) * b.length
		if !b.warmsPeers() || b.warmUpLeft <= 0 || measure.IsJITWarm(sides[0].jitShare()) {
			break
		}
	}
	if hasPeer := len(sides) > len(b.bins); hasPeer {
		row.peerName, row.peer, row.jit = sides[0].Name, sides[0].results, sides[0].jitShare()
	}
	row.first, row.own = sides[len(sides)-len(b.bins)].results, sides[len(sides)-1].results
	return row, b.dropDataset(ctx, l, sides, rest)
}

// warmBriefly runs rounds until the peer's compilers are quiet for as long as a measurement takes
// it, or until the workload's warm-up time is spent.
func (b *bench) warmBriefly(ctx context.Context, s *side) error {
	began := time.Now()
	defer func() { b.warmUpLeft -= time.Since(began) }()
	return measure.AwaitJIT(s.PIDs(), b.warmUpLeft, func() (err error) {
		for n := 0; n < b.rounds && err == nil; n++ {
			_, err = b.round(ctx, s, false)
		}
		return err
	})
}

// recoverFromFailure forgets the failed workload's dataset, and stops the clusters that have lost a
// node. The others stay, because a new peer would be cold.
func (b *bench) recoverFromFailure() {
	clear(b.datasets)
	for name, all := range b.clusters {
		if slices.ContainsFunc(all, func(s system) bool {
			_, err := s.peak()
			return err != nil
		}) {
			b.stop(name)
		}
	}
}

// describeWide states the conditions of a run. Its rows are those of the last binary.
func (o options) describeWide(took time.Duration) (string, error) {
	text, err := measure.DescribeSetup(o.bins[len(o.bins)-1])
	text += fmt.Sprintf(" %d rounds of %v, %.0f minutes in all.\n", o.rounds, o.length, took.Minutes())
	if len(o.bins) > 1 {
		first, firstErr := measure.DescribeBuild(o.bins[0])
		text, err = text+fmt.Sprintf("\nEarlier build: %s.\n", first), errors.Join(err, firstErr)
	}
	return text, err
}
