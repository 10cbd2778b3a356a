package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// The exported methods here compute the SVG timeline of report.html, whose template calls them.

// Sizes of the drawing, in its own units.
const (
	width       = 1000
	height      = 120 // of one curve
	laneHeight  = 42
	letterWidth = 7 // of a label, at most
	minBarWidth = 3
	markHeight  = 18
	idleHeight  = 14 // of the bar below an application's lane
)

// Length is the time that the drawing shows.
func (r report) Length() time.Duration {
	last := time.Second
	for _, s := range r.Samples {
		last = max(last, s.At)
	}
	for _, e := range r.Events {
		last = max(last, e.Until)
	}
	return last
}

func (r report) x(at time.Duration) float64 { return float64(at) / float64(r.Length()) * width }

// Lane returns the y coordinate of the timeline of a node or an instance.
func (r report) Lane(name string) int { return laneHeight * (slices.Index(r.Lanes, name) + 1) }

// MarkLane returns the y coordinate of the i-th mark, below the other lanes.
func (r report) MarkLane(i int) int { return laneHeight*len(r.Lanes) + markHeight*(i+1) + idleHeight }

// mark is a finding on the timeline.
type mark struct {
	X       float64
	ID      string // of its check; only the first mark of a check has it
	Verdict audit.Verdict
	Label   string
	What    string
	Lane    string // of the fault that caused it, if that is known
}

// Marks show the losses that each fault caused, and the first finding of every other check.
func (r report) Marks() (all []mark) {
	for _, c := range r.Checks {
		if c.Count == 0 {
			continue
		}
		who := cmp.Or(appOf(c), r.System)
		m := mark{ID: c.ID, Verdict: c.Verdict, Label: who + " " + c.Outcome}
		if c.Outcome == "" {
			m.Label = fmt.Sprintf("%s failed %q", who, c.Name)
		}
		causes := r.causes[c.ID]
		if causes == nil {
			m.X = min(width, r.x(r.Since(c.Findings[0].At)))
			m.What = r.Example(c)
			all = append(all, m)
		}
		for _, found := range causes {
			m.X = min(width, r.x(r.Since(found.first.At)))
			m.Label = who + " lost " + display.Count(found.count, "record")
			m.What = audit.Printable(found.first.What)
			m.Lane = ""
			if found.event != noCause {
				m.Lane = r.Events[found.event].Lanes[0]
			}
			all = append(all, m)
			m.ID = ""
		}
	}
	return all
}

// Ticks are the marks on the axis of time.
func (r report) Ticks() (all []bar) {
	step := time.Second
	for _, factor := range []time.Duration{5, 2, 3, 2, 5, 2, 3, 2, 6, 4} { // up to a day
		if r.Length() > 10*step {
			step *= factor
		}
	}
	for at := time.Duration(0); at < r.Length(); at += step {
		all = append(all, bar{X: r.x(at), What: fmt.Sprintf("%.0f s", at.Seconds())})
	}
	return all
}

// bar is a stretch of time on one lane.
type bar struct {
	X, Width float64
	Lane     string
	Kind     string
	Label    string
	What     string
}

// Bars are the faults.
func (r report) Bars() (all []bar) {
	for _, e := range r.Events {
		b := bar{X: r.x(e.From), Width: max(minBarWidth, r.x(e.Until)-r.x(e.From)), Kind: e.Kind, Label: labels[e.Kind],
			What: fmt.Sprintf("%.1f s: %s", e.From.Seconds(), e.What)}
		for _, b.Lane = range e.Lanes {
			all = append(all, b)
		}
		if e.Kind == "late" { // the others start at once
			b.Width = minBarWidth
			b.Label = labels["power"]
		}
		for _, b.Lane = range e.others {
			all = append(all, b)
		}
	}
	return all
}

// Labels name the faults above their bars. One that would cover another moves right, but not beyond its bar.
func (r report) Labels() (all []bar) {
	free := map[string]float64{} // by lane, where the last label ends
	for _, b := range r.Bars() {
		length := letterWidth * float64(len(b.Label)+1)
		if free[b.Lane] > b.X+b.Width {
			continue
		}
		b.X = max(min(b.X, width-length), free[b.Lane])
		free[b.Lane] = b.X + length
		all = append(all, b)
	}
	return all
}

// IdleBars are the idle periods of each application, on the lanes of all its instances.
func (r report) IdleBars() (all []bar) {
	for _, p := range r.Idle {
		b := bar{X: min(width, r.x(p.From)), Label: fmt.Sprintf("idle for %.0f s", (p.Until - p.From).Seconds()),
			What: fmt.Sprintf("%s was idle from %.1f s to %.1f s", p.App, p.From.Seconds(), p.Until.Seconds())}
		b.Width = min(width, r.x(p.Until)) - b.X
		if b.Width < letterWidth*float64(len(b.Label)) {
			b.Label = "idle"
		}
		for _, b.Lane = range r.Lanes {
			if strings.HasPrefix(b.Lane, p.App+"/") {
				all = append(all, b)
			}
		}
	}
	return all
}

// Leaders are the stretches in which a node led the Raft quorum.
func (r report) Leaders() (all []bar) {
	for _, s := range r.Samples {
		x, lane := r.x(s.At), fmt.Sprint("node ", s.Leads)
		if n := len(all); n > 0 && all[n-1].Lane == lane {
			all[n-1].Width = x - all[n-1].X
			continue
		}
		all = append(all, bar{X: x, Width: 1, Lane: lane})
	}
	return all
}

// curve is one line of the drawing.
type curve struct {
	Name, Points, Most string
}

func asCount(n float64) string { return display.Thousands(int(n)) }

func asSeconds(s float64) string {
	if s < 1 {
		return fmt.Sprintf("%.0f ms", 1000*s)
	}
	return fmt.Sprintf("%.1f s", s)
}

// Curves returns the charts of throughput, latency and lag.
func (r report) Curves() []curve {
	curves := []struct {
		name   string
		format func(float64) string
		value  func(now, before sample) float64
	}{
		{"Records acknowledged per second", asCount, func(now, before sample) float64 { return float64(now.Acked - before.Acked) }},
		{"Records consumed per second by all groups", asCount, func(now, before sample) float64 { return float64(now.Received - before.Received) }},
		{"Longest wait for an acknowledgement", asSeconds, func(now, _ sample) float64 { return now.Stall.Seconds() }},
		{"Lag of the slowest group", asCount, func(now, _ sample) float64 { return float64(now.Unread) }},
	}
	var drawn []curve
	for _, c := range curves {
		most, values := 0.0, make([]float64, len(r.Samples))
		for i, s := range r.Samples {
			values[i] = c.value(s, r.Samples[max(0, i-1)])
			values[i] = max(values[i], 0) // committed offsets may go back
			most = max(most, values[i])
		}
		var points strings.Builder
		for i, s := range r.Samples {
			fmt.Fprintf(&points, "%.1f,%.1f ", r.x(s.At), height-values[i]/max(most, 1e-9)*(height-14))
		}
		drawn = append(drawn, curve{c.name, points.String(), c.format(most)})
	}
	return drawn
}
