package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"
)

// history holds the inputs that fully determine one simulation.
type history struct {
	seed   uint64
	nodes  int
	faults []fault
}

const (
	faultPeriod    = time.Minute
	recoveryPeriod = 40 * time.Second // time after the last fault by which everything must serve again
)

// draw generates the history for a seed.
func draw(seed uint64) history {
	random := rand.New(rand.NewPCG(seed, 1))
	h := history{seed: seed, nodes: 3 + random.IntN(5)}
	h.faults = plan(random, h.nodes, faultPeriod)
	return h
}

// only keeps just the faults with the given numbers.
func (h history) only(numbers []int) history {
	h.faults = slices.DeleteFunc(slices.Clone(h.faults), func(f fault) bool { return !slices.Contains(numbers, f.number) })
	return h
}

// play runs the history to its end or first violation, and returns the final world.
func (h history) play() *world {
	w := newWorld(h.seed, h.nodes)
	for _, f := range h.faults {
		w.after(f.at, func() { w.due(f) })
	}
	w.run(faultPeriod + maxFaultDuration)
	w.logf("all faults are over")
	w.run(faultPeriod + maxFaultDuration + recoveryPeriod)
	if w.violation == "" {
		w.checkLiveness()
	}
	return w
}

// shrink removes the faults that are not needed to cause a violation.
func (h history) shrink() history {
	for size := (len(h.faults) + 1) / 2; size > 0; size /= 2 {
		for from := 0; from < len(h.faults); {
			less := h
			less.faults = slices.Delete(slices.Clone(h.faults), from, min(from+size, len(h.faults)))
			if less.play().violation != "" {
				h = less
			} else {
				from += size
			}
		}
	}
	return h
}

func (h history) replayCommand() string {
	var numbers []string
	for _, f := range h.faults {
		numbers = append(numbers, fmt.Sprint(f.number))
	}
	again := fmt.Sprintf("make simulate MODEL=1 SEED=%d FAULTS=%s", h.seed, strings.Join(numbers, ","))
	if plant := os.Getenv("PLANT"); plant != "" {
		again += " PLANT=" + plant
	}
	return again
}
