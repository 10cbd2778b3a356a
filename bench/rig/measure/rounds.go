package measure

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"
)

// This file runs the rounds of a benchmark, and decides when a JVM peer is warm.

// A peer is warm once steadyRounds in a row have improved neither its best rate nor its lowest CPU cost by more than the tolerance.
const (
	steadyRounds = 3
	tolerance    = 1.02
)

// WarmUp runs rounds until the peer is warm, and returns how many it took.
func WarmUp(limit int, round func() (rate, cpu float64, err error)) (int, error) {
	bestRate, bestCPU := 0.0, math.Inf(1)
	steady := 0
	for n := 1; n <= limit; n++ {
		rate, cpu, err := round()
		if err != nil {
			return n, err
		}
		if steady++; rate > bestRate*tolerance || cpu*tolerance < bestCPU {
			bestRate, bestCPU = max(bestRate, rate), min(bestCPU, cpu)
			steady = 0
		}
		if steady == steadyRounds {
			return n, nil
		}
	}
	return limit, fmt.Errorf("still improving after %d warm-up rounds; raise -warm or -time", limit)
}

// ClosedLoop has each client repeat op for the given time, and returns the durations.
func ClosedLoop(clients int, length time.Duration, op func(client int) error) ([]time.Duration, error) {
	took, errs := make([][]time.Duration, clients), make([]error, clients)
	var running sync.WaitGroup
	start := time.Now()
	for i := range clients {
		running.Go(func() {
			for errs[i] == nil && time.Since(start) < length {
				at := time.Now()
				errs[i] = op(i)
				took[i] = append(took[i], time.Since(at))
			}
		})
	}
	running.Wait()
	return slices.Concat(took...), errors.Join(errs...)
}
