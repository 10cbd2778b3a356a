package main

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

func TestShrinkKeepsTheEventsThatTheSameFailureNeeds(t *testing.T) {
	both := func(kinds string) bool { return strings.Contains(kinds, "b") && strings.Contains(kinds, "e") }
	for name, c := range map[string]struct {
		fails      func(kinds string, run int) bool
		searchRuns int // after which the time for the search is over
		want, text string
	}{
		"two events":    {func(k string, _ int) bool { return both(k) }, 99, "be", "With 2 of the 6 events, app/lost failed in 3 of 3 runs."},
		"no event":      {func(string, int) bool { return true }, 99, "", "With 0 of the 6 events, app/lost failed in 3 of 3 runs."},
		"every other":   {func(k string, run int) bool { return both(k) && run%2 == 0 }, 99, "be", "of 3 runs."},
		"never again":   {func(string, int) bool { return false }, 99, "abcdef", "did not repeat in 3 runs"},
		"only the once": {func(_ string, run int) bool { return run == 1 }, 99, "abcdef", "failed in 1 of 3 runs."},
		"out of time":   {func(k string, _ int) bool { return strings.Contains(k, "e") }, 2, "def", "failed in 3 of 3 runs. The search was cut short"},
	} {
		search, endSearch := context.WithCancel(t.Context())
		kindsOf := func(events []plan.Event) (kinds string) {
			for _, e := range events {
				kinds += e.Kind
			}
			return kinds
		}
		runs := 0
		s := &shrinker{run: func(_ context.Context, events []plan.Event) trial {
			runs++
			if runs == c.searchRuns {
				endSearch()
			}
			switch {
			case c.fails(kindsOf(events), runs):
				return trial{valid: true, failed: []string{"app/lost"}}
			case len(events) < 6: // another failure must not lead the search astray
				return trial{valid: true, failed: []string{"app/crashes"}}
			}
			return trial{valid: true}
		}}
		for _, kind := range "abcdef" {
			s.events = append(s.events, plan.Event{Kind: string(kind)})
		}
		s.shrink(t.Context(), search)
		endSearch()
		if got := kindsOf(s.events); got != c.want || !strings.Contains(s.outcome(6), c.text) {
			t.Errorf("%s: %q: %s", name, got, s.outcome(6))
		}
	}
}

func TestShrinkDoesNotRunAnInvalidPlan(t *testing.T) {
	p, err := backend{}.parse("events: [{after: 1s, kind: kill, lasts: 1s}, {after: 1s, kind: kill, target: previous, lasts: 1s}]", ".", flagOverrides())
	if err != nil {
		t.Fatal(err)
	}
	if got := trialsOf(p, t.TempDir())(t.Context(), slices.Clone(p.Events[1:])); got.valid {
		t.Errorf("%+v", got)
	}
	p.Events = nil
	_, err = backend{}.refit(p)
	if err != nil {
		t.Errorf("a plan without events: %v", err)
	}
}
