package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

const (
	tolerance  = 0.05 // relative growth of a median that counts as noise
	minSamples = 5    // of each gauge in a period
)

// period is what one third of a run observed.
type period struct {
	samples []sample
	counts  map[string]count
}

// medians returns a gauge's median on the node with the lowest value, the next lowest, and so on.
// Ranking the nodes keeps a move of the controller from looking like growth.
func (p period) medians(gauge string) (medians []float64) {
	byRank := map[int][]float64{}
	for _, s := range p.samples {
		for rank, v := range slices.Sorted(slices.Values(s[gauge])) {
			byRank[rank] = append(byRank[rank], v)
		}
	}
	for rank := 0; len(byRank[rank]) >= minSamples; rank++ {
		values := byRank[rank]
		slices.Sort(values)
		medians = append(medians, values[len(values)/2])
	}
	return medians
}

// verdict compares two periods in Markdown tables. It fails if a gauge grew or was not measured, or if
// a kind of churn did too little work to show a leak.
func verdict(middle, last period) (tables string, err error) {
	var b strings.Builder
	row := func(name, cells, result string, ok bool) {
		if !ok {
			err = errors.Join(err, fmt.Errorf("%s: %s", name, result))
			result = "**" + result + "**"
		}
		fmt.Fprintf(&b, "| %s | %s | %s |\n", name, cells, result)
	}
	b.WriteString("| Resource | Middle third | Last third | Allowed | Result |\n|---|---|---|---|---|\n")
	for _, g := range gauges {
		before, after := middle.medians(g.name), last.medians(g.name)
		allowed, result, ok := g.compare(before, after)
		row(g.name, formatValues(before)+" | "+formatValues(after)+" | "+formatValues(allowed), result, ok)
	}
	b.WriteString("\n| Churn | Completed in middle third | In last third | Failed in both | Result |\n|---|---|---|---|---|\n")
	for _, k := range kinds {
		before, after := middle.counts[k.name], last.counts[k.name]
		result, ok := progress(before, after)
		row(k.name, fmt.Sprintf("%d | %d | %d", before.completed, after.completed, before.failed+after.failed), result, ok)
	}
	return b.String(), err
}

func (g gauge) compare(before, after []float64) (allowed []float64, result string, ok bool) {
	if len(before) == 0 || len(before) != len(after) {
		return nil, "too few samples", false
	}
	var grew, exceeded bool
	for i := range before {
		level := before[i]*(1+tolerance) + g.slack
		allowed = append(allowed, cmp.Or(g.limit, level))
		grew, exceeded = grew || after[i] > level, exceeded || after[i] > allowed[i]
	}
	switch {
	case exceeded:
		return allowed, "grew", false
	case grew:
		return allowed, "grew within its limit", true
	}
	return allowed, "level", true
}

func progress(before, after count) (result string, ok bool) {
	switch {
	case before.completed == 0 || after.completed == 0:
		return "no progress", false
	case after.completed < before.completed*3/4:
		return "slowed by over a quarter", false
	case before.failed+after.failed > (before.completed+after.completed)/20:
		return "over 5% failed", false
	}
	return "steady", true
}
