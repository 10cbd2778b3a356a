package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

const (
	// meanPause is the mean time between two faults.
	meanPause = 5 * time.Second
	// killApp is the fault that finds most bugs of applications.
	killApp = "kill-app"
)

// randomEvents draws faults that fit into total. They are deterministic for a given r. No name repeats until all
// have been drawn. If killApp is among them, it is drawn first, so that it fits into a short run. The
// disturbances of an application are drawn last, so that they never take the place of a kill or a restart.
func randomEvents(r *rand.Rand, names []string, nodes int, total time.Duration) (events []plan.Event) {
	between := func(least, most time.Duration) plan.Duration {
		return plan.Duration((least + time.Duration(r.Int64N(int64(most-least)+1))).Round(time.Millisecond))
	}
	var undrawn []string
	for at := time.Duration(0); ; {
		if len(undrawn) == 0 {
			undrawn = slices.Clone(names)
		}
		candidates := slices.DeleteFunc(slices.Clone(undrawn), func(name string) bool { return kinds[name].disturb != nil })
		if len(candidates) == 0 {
			candidates = undrawn
		}
		i := r.IntN(len(candidates))
		if len(events) == 0 && slices.Contains(undrawn, killApp) {
			i = slices.Index(candidates, killApp)
		}
		name := candidates[i]
		if len(candidates) < len(undrawn) { // a name may be listed twice, so an unchanged list keeps its index
			i = slices.Index(undrawn, name)
		}
		undrawn = slices.Delete(undrawn, i, i+1)
		k := kinds[name]
		node := r.IntN(2 * nodes)
		e := plan.Event{Kind: name, After: new(between(meanPause/2, meanPause*3/2)), Lasts: between(k.least, k.most)}
		switch {
		case k.Scope == plan.Application:
		case node == 0 || node > nodes: // as often as all others together
			e.Target = string(plan.Controller)
		default:
			e.Target = fmt.Sprint(node)
		}
		at += time.Duration(*e.After + e.Lasts)
		if at > total {
			slices.SortStableFunc(events, func(a, b plan.Event) int { return turnOf(a.Kind) - turnOf(b.Kind) })
			return events
		}
		events = append(events, e)
	}
}

// turnOf orders the faults of a random plan, so that each meets a working application. After a fault that moves
// its partitions, a consumer must rejoin its group. After a kill, it first waits for its old session to expire.
func turnOf(kind string) int {
	switch {
	case isBrokerFault(kind):
		return 0
	case !kinds[kind].movesApp:
		return 1
	case kind != killApp:
		return 2
	}
	return 3
}

// untried returns the names for which a run has no fault that counts.
func untried(names []string, counted []event) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(names))), func(name string) bool {
		return slices.ContainsFunc(counted, func(e event) bool { return e.Kind == name })
	})
}
