package console

import (
	"fmt"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// A Sample is one node's activity in an interval of sampleEvery (history.go). The [][]Sample parameters have one
// series for each node, oldest first.

// curve is a time-series chart, as SVG paths in a box of curveWide by curveHigh.
type curve struct {
	Line, Area string
	Now, Peak  int64
	Span       string // label of the time range
}

const (
	curveWide = 360.0
	curveHigh = 72.0
	edge      = 2.0 // margin that keeps the stroke from being clipped
)

// spans are the possible time ranges. A chart uses the shortest that covers its samples.
var spans = []time.Duration{5 * time.Minute, 15 * time.Minute, 30 * time.Minute, time.Hour}

// figure is a labelled chart of a size or byte rate.
type figure struct {
	Name, Unit string
	Curve      curve
}

// throughput is what clients wrote and read on all nodes.
func throughput(of [][]Sample) []figure {
	return []figure{
		{"Produce throughput", "/s", chartTotal(of, func(s Sample) int64 { return s.Written })},
		{"Consume throughput", "/s", chartTotal(of, func(s Sample) int64 { return s.Read })},
	}
}

func storage(of [][]Sample) figure {
	return figure{"Size of all replicas", "", chartTotal(of, func(s Sample) int64 { return s.Stored })}
}

// chartTotal charts the total over all nodes. A sample counts until the node's next one, and bridges at
// most one missed sample.
func chartTotal(of [][]Sample, value func(Sample) int64) curve {
	first, last := int64(0), int64(0)
	for _, samples := range of {
		for _, s := range samples {
			if first == 0 || s.At < first {
				first = s.At
			}
			last = max(last, s.At)
		}
	}
	if first == 0 {
		return curve{}
	}
	span := spans[len(spans)-1]
	for _, s := range spans {
		if time.Duration(last-first)*sampleEvery <= s {
			span = s
			break
		}
	}
	steps := int64(span / sampleEvery)
	values := make([]int64, 0, steps+1)
	// Times are in units of sampleEvery. next has, for each node, the index of its first sample after at.
	next := make([]int, len(of))
	for at := max(first, last-steps); at <= last; at++ {
		all := int64(0)
		for n, samples := range of {
			for next[n] < len(samples) && samples[next[n]].At <= at {
				next[n]++
			}
			if i := next[n] - 1; i >= 0 && at-samples[i].At <= max(samples[i].For, 1) {
				all += value(samples[i])
			}
		}
		values = append(values, all)
	}
	c := draw(values, int(steps))
	for _, samples := range of { // includes nodes whose clocks are behind
		if n := len(samples); n > 0 {
			c.Now += value(samples[n-1])
		}
	}
	c.Span = "last " + display.Count(int(span.Minutes()), "minute")
	if span == time.Hour {
		c.Span = "last hour"
	}
	return c
}

// draw draws the newest values at the right.
func draw(values []int64, steps int) curve {
	if len(values) == 1 { // a point would not be seen
		values = append(values, values[0])
	}
	c := curve{}
	for _, v := range values {
		c.Peak = max(c.Peak, v)
	}
	var line strings.Builder
	x := func(i int) float64 { return curveWide * float64(steps-len(values)+1+i) / float64(steps) }
	for i, v := range values {
		y := curveHigh - edge - (curveHigh-2*edge)*float64(v)/float64(max(c.Peak, 1))
		fmt.Fprintf(&line, "%c%.1f %.1f", "ML"[min(i, 1)], x(i), y)
	}
	c.Line = line.String()
	c.Area = fmt.Sprintf("%sL%.1f %.1fL%.1f %.1fZ", c.Line, curveWide, curveHigh, x(0), curveHigh)
	return c
}
