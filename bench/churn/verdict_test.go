package main

import (
	"fmt"
	"slices"
	"testing"
)

// levelPeriod has a sawtooth in every gauge, and higher values on the third node.
func levelPeriod() period {
	p := period{counts: map[string]count{}}
	for i := range 35 {
		s, v := sample{}, float64(100+10*(i%4))
		for _, g := range gauges {
			s[g.name] = []float64{v, v, 2 * v}
		}
		p.samples = append(p.samples, s)
	}
	for _, k := range kinds {
		p.counts[k.name] = count{completed: 150}
	}
	return p
}

func TestVerdict(t *testing.T) {
	each := func(change func(i int, s sample)) func(period) {
		return func(p period) {
			for i, s := range p.samples {
				change(i, s)
			}
		}
	}
	topics := func(c count) func(period) { return func(p period) { p.counts["topic"] = c } }
	const passes = "<nil>"
	for name, c := range map[string]struct {
		change func(last period)
		want   string
	}{
		"level":              {func(period) {}, passes},
		"spike":              {func(p period) { p.samples[34]["goroutines"][0] = 1e6 }, passes},
		"controller moves":   {each(func(_ int, s sample) { slices.Reverse(s[metricSeries]) }), passes},
		"leak on one node":   {each(func(i int, s sample) { s["goroutines"][0] += float64(4 * i) }), "goroutines: grew"},
		"heap leak":          {each(func(i int, s sample) { s["live heap KiB"][2] += float64(30 * i) }), "live heap KiB: grew"},
		"journal fills":      {each(func(_ int, s sample) { s[journal][0] = 60_000 }), passes},
		"journal over limit": {each(func(_ int, s sample) { s[journal][0] = 90_000 }), journal + ": grew"},
		"missing metric":     {each(func(_ int, s sample) { delete(s, "znodes") }), "znodes: too few samples"},
		"stall":              {topics(count{}), "topic: no progress"},
		"slowdown":           {topics(count{completed: 90}), "topic: slowed by over a quarter"},
		"failures":           {topics(count{completed: 130, failed: 20}), "topic: over 5% failed"},
	} {
		last := levelPeriod()
		c.change(last)
		if _, err := verdict(levelPeriod(), last); fmt.Sprint(err) != c.want {
			t.Errorf("%s: got %v, want %s", name, err, c.want)
		}
	}
}

func TestSequenceFindsGaps(t *testing.T) {
	var s sequence
	for _, n := range []int64{0, 1, 0, 1, 2} {
		if err := s.add(1, n); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.add(1, 4); err == nil || s.total.Load() != 3 {
		t.Errorf("after a gap: error %v and %d records, want an error and 3", err, s.total.Load())
	}
}
