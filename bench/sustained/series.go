package main

import (
	"math"
	"slices"
	"time"
)

// sample is the latency of an operation that was due at a time since the start.
type sample struct{ at, took time.Duration }

// series is ordered by sample.at.
type series []sample

// window returns the samples that were due in a period, with times relative to its start.
func (s series) window(from, length time.Duration) (within series) {
	for _, x := range s {
		if x.at >= from && x.at < from+length {
			within = append(within, sample{x.at - from, x.took})
		}
	}
	return within
}

// perSecond returns a percentile of each second, in milliseconds. It is NaN without samples.
func (s series) perSecond(percentile float64) (ms []float64) {
	for end := time.Second; len(s) > 0; end += time.Second {
		n := 0
		for n < len(s) && s[n].at < end {
			n++
		}
		ms, s = append(ms, s[:n].sorted().ms(percentile)), s[n:]
	}
	return ms
}

// distribution holds latencies in ascending order.
type distribution []time.Duration

func (s series) sorted() distribution {
	d := make(distribution, len(s))
	for i, x := range s {
		d[i] = x.took
	}
	slices.Sort(d)
	return d
}

// ms returns a percentile by the nearest-rank method, in milliseconds. It is NaN without samples.
func (d distribution) ms(percentile float64) float64 {
	if len(d) == 0 {
		return math.NaN()
	}
	const roundingError = 1e-6
	rank := int(math.Ceil(percentile/100*float64(len(d)) - roundingError))
	return float64(d[max(rank, 1)-1]) / float64(time.Millisecond)
}

// pooled joins rounds as if each had followed the previous one at once.
func pooled(rounds []result) (all result) {
	var cpuSeconds float64
	for _, r := range rounds {
		all.records = append(all.records, r.records.shifted(all.length)...)
		all.disk = append(all.disk, r.disk.shifted(all.length)...)
		all.length += r.length
		all.jit += r.jit / float64(len(rounds))
		all.steal += r.steal / float64(len(rounds))
		all.deleted += r.deleted
		cpuSeconds += r.cpu * r.length.Seconds()
	}
	all.cpu = cpuSeconds / all.length.Seconds()
	return all
}

func (s series) shifted(by time.Duration) series {
	s = slices.Clone(s)
	for i := range s {
		s[i].at += by
	}
	return s
}
