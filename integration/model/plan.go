package main

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

// trigger is a protocol event that a fault can wait for. These last only milliseconds, so randomly
// timed faults would rarely hit them.
type trigger string

// Each trigger involves two nodes, which a fault can target.
const (
	voted    trigger = "a candidate gets the vote of another node"
	replaced trigger = "a replica is elected in the place of another"
	enlarges trigger = "a leader asks to add a follower to the ISR"
	shrinks  trigger = "a leader asks to take a follower from the ISR"
)

// wideningFaults holds the fault that widens each trigger's race window for other faults.
var wideningFaults = map[trigger]fault{
	voted:    {kind: "delay", who: triggerSecond},
	replaced: {kind: "slow the log of", who: triggerSecond},
	enlarges: {kind: "delay the commands of", who: triggerFirst},
	shrinks:  {kind: "delay the commands of", who: triggerFirst},
}

const maxFaultDuration = 9 * time.Second

// plan draws the faults of a history, up to three at once. Each history uses its own pace and a
// subset of kinds and triggers (swarm testing), since a particular combination would be rare if all
// were used.
func plan(random *rand.Rand, nodes int, length time.Duration) (all []fault) {
	between := func(least, most time.Duration) time.Duration {
		return least + time.Duration(random.Int64N(int64(most-least)))
	}
	names, moments := some(random, slices.Sorted(maps.Keys(kinds))), some(random, slices.Sorted(maps.Keys(wideningFaults)))
	pause, together := between(time.Second, 6*time.Second), 1+random.IntN(3)
	for at := between(3*time.Second, 6*time.Second); at < length; at += between(0, pause) {
		var when trigger
		if random.IntN(2) == 0 {
			when = moments[random.IntN(len(moments))]
		}
		if f, ok := wideningFaults[when]; ok && random.IntN(2) == 0 {
			f.number, f.at, f.when, f.late = len(all), at, when, between(100*time.Millisecond, 3*time.Second)
			f.lasts = f.late
			all = append(all, f)
		}
		for range 1 + random.IntN(together) {
			f := fault{number: len(all), at: at, when: when, kind: names[random.IntN(len(names))], who: random.IntN(nodes),
				lasts: between(50*time.Millisecond, maxFaultDuration>>(2*random.IntN(3))), late: between(10*time.Millisecond, 3*time.Second)}
			f.other = (f.who + 1 + random.IntN(nodes-1)) % nodes
			switch aim := random.IntN(6); {
			case when != "" && aim > 0:
				f.who = []int{triggerFirst, triggerSecond}[random.IntN(2)]
			case aim < 2: // favour the controller
				f.who = leads
			case aim == 2:
				f.who = nodes + random.IntN(clients+members+writers+oldConsumers)
			}
			all = append(all, f)
		}
	}
	if random.IntN(2) == 0 { // the faults above rarely outlast the session of an old consumer
		all = append(all, fault{number: len(all), at: between(10*time.Second, length), kind: "freeze",
			who: nodes + clients + members + writers + random.IntN(oldConsumers), lasts: maxFaultDuration})
	}
	return all
}

// some shuffles all and returns a non-empty subset.
func some[T any](random *rand.Rand, all []T) []T {
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:1+random.IntN(len(all))]
}

// due injects a fault, or arms it if it has a trigger.
func (w *world) due(f fault) {
	if f.when == "" {
		w.inject(f)
		return
	}
	w.armed[f.when] = append(w.armed[f.when], func(one, other int) {
		switch f.who {
		case triggerFirst:
			f.who, f.other = one, other
		case triggerSecond:
			f.who, f.other = other, one
		}
		w.inject(f)
	})
}

// fire injects the faults armed for a trigger, before any message from that event arrives.
func (w *world) fire(m trigger, one, other int) {
	if w.now >= faultPeriod {
		return
	}
	for _, strike := range w.armed[m] {
		w.after(0, func() { strike(one, other) })
	}
	delete(w.armed, m)
}
