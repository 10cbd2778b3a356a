package main

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

const (
	// soloClients take turns in a round of single clients. Consecutive clients use different nodes.
	soloClients = launch.Nodes
	// maxPause bounds the random pause before each operation, which keeps clients out of lockstep.
	maxPause = 20 * time.Millisecond
	// overrunLimit is how long after the end of a round an unfinished Kafka operation fails.
	overrunLimit = time.Minute
)

// sample holds the durations of a round's operations, for each client that took part.
type sample [][]time.Duration

// meanMillis weighs all clients equally, although those next to a leader complete more operations.
func (s sample) meanMillis() float64 {
	var means []float64
	for _, took := range s {
		means = append(means, mean(took)/float64(time.Millisecond))
	}
	return mean(means)
}

func (s sample) fastest() time.Duration { return slices.Min(slices.Concat(s...)) }

// clientSets returns the sets of clients that run one after another in a round.
func clientSets(concurrent, round int) (sets [][]int) {
	if concurrent > 1 {
		all := make([]int, concurrent)
		for i := range all {
			all[i] = i
		}
		return [][]int{all}
	}
	for i := range soloClients {
		sets = append(sets, []int{(round*soloClients + i) % clients})
	}
	return sets
}

// timeRound gives each set of clients an equal part of length. Any failed operation fails the round.
func timeRound(ctx context.Context, l load, sets [][]int, length time.Duration) (all sample, err error) {
	ctx, cancel := context.WithTimeout(ctx, length+overrunLimit)
	defer cancel()
	for _, set := range sets {
		took := make(sample, len(set))
		_, err := measure.ClosedLoop(len(set), length/time.Duration(len(sets)), func(i int) error {
			time.Sleep(rand.N(maxPause))
			began := time.Now()
			if err := l.do(ctx, set[i]); err != nil {
				return err
			}
			took[i] = append(took[i], time.Since(began))
			return ctx.Err()
		})
		if err != nil {
			return nil, err
		}
		all = append(all, took...)
	}
	return all, nil
}

// saturate runs all clients without pauses.
func saturate(ctx context.Context, l load, length time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, length+overrunLimit)
	defer cancel()
	_, err := measure.ClosedLoop(clients, length, func(client int) error {
		if err := l.do(ctx, client); err != nil {
			return err
		}
		return ctx.Err()
	})
	return err
}
