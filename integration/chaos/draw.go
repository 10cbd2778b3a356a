package main

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// This file draws a random plan from a seed. kinds (kinds.go) gives each fault's range of durations. A disturbance is
// a fault of an application's connections or input, and a job is a plan that is fitted to the system under test.

const (
	// meanPause is the mean time between two faults.
	meanPause = 5 * time.Second
	// killApp is the fault that finds most bugs of applications.
	killApp = "kill-app"
)

// draw returns a job with random faults from the list, which fit into total.
func (b backend) draw(list string, total time.Duration, o overrides) (*job, error) {
	names, err := choose(list)
	for _, name := range names {
		err = cmp.Or(err, b.supports(name))
		k := kinds[name]
		onlyFeedsApp := k.Input && o.app != nil
		if k.Scope == plan.Application && !o.startsApp() && !onlyFeedsApp {
			err = fmt.Errorf("%s needs APP", name)
		}
	}
	if err != nil {
		return nil, err
	}
	p := plan.New(randomEvents(rand.New(rand.NewPCG(o.seed, 0)), names, 3, total)...)
	if len(p.Events) == 0 {
		return nil, fmt.Errorf("no fault of this seed fits into %v: increase TIME", total)
	}
	p.Strict = o.app == nil && !b.compared
	o.apply(&p)
	var m plan.Mistakes
	if b.validate(&p, &m, "."); m.Err() != nil {
		return nil, m.Err()
	}
	j, err := b.fit(p)
	j.choices = names
	return j, err
}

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
			slices.SortStableFunc(events, func(a, b plan.Event) int { return rankOf(a.Kind) - rankOf(b.Kind) })
			return events
		}
		events = append(events, e)
	}
}

// rankOf orders the faults of a random plan, so that each meets a working application. After a fault that moves
// its partitions, a consumer must rejoin its group. After a kill, it first waits for its old session to expire.
func rankOf(kind string) int {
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
func untried(names []string, counted []injection) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(names))), func(name string) bool {
		return slices.ContainsFunc(counted, func(e injection) bool { return e.Kind == name })
	})
}
