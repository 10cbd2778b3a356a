package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"
)

// history is all that there is to say of one: everything else follows.
type history struct {
	seed   uint64
	nodes  int
	faults []fault
}

const (
	faultPeriod    = time.Minute      // for how long faults strike
	recoveryPeriod = 40 * time.Second // after which everything must serve again
)

// draw makes the history of a seed.
func draw(seed uint64) history {
	random := rand.New(rand.NewPCG(seed, 1))
	h := history{seed: seed, nodes: 3 + random.IntN(5)}
	h.faults = plan(random, h.nodes, faultPeriod)
	return h
}

// only leaves some of the faults, by their numbers.
func (h history) only(numbers []int) history {
	h.faults = slices.DeleteFunc(slices.Clone(h.faults), func(f fault) bool { return !slices.Contains(numbers, f.number) })
	return h
}

// play returns the world as it was when a rule broke, or at the end.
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

// shrink leaves out what is not needed for a rule to break.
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

// again is the command that plays the history again.
func (h history) replayCommand() string {
	var numbers []string
	for _, f := range h.faults {
		numbers = append(numbers, fmt.Sprint(f.number))
	}
	again := fmt.Sprintf("make simulate SEED=%d FAULTS=%s", h.seed, strings.Join(numbers, ","))
	if plant := os.Getenv("PLANT"); plant != "" {
		again += " PLANT=" + plant
	}
	return again
}
