package main

import (
	_ "embed"
	"fmt"
	"html/template"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
)

// version is the commit. make sets it.
var version = "a build of this tree"

//go:embed report.html
var pageText string

var page = template.Must(template.New("report").Funcs(template.FuncMap{"seconds": func(d time.Duration) string { return fmt.Sprintf("%.1f", d.Seconds()) }}).Parse(pageText))

// report is the template data of the HTML report.
type report struct {
	Verdict verify.Verdict
	Broken  []string // failures outside the verdict, such as a panic or no recovery
	Events  []event
	Samples []sample
	Again   string // command that reproduces the plan
	Build   string
	Disks   string // what happened to real disks
	Logs    string // the ends of the nodes' logs, after a failure
	Kept    string // the folder with all logs and data, after a failure
}

// collect copies a finished run's timeline and logs into the report.
func (r *report) collect(c *chaos) {
	if r.Logs = c.t.epilogue; c.watcher != nil {
		r.Events, r.Samples = c.watcher.events, c.watcher.samples
	}
	if x := c.injector; x != nil && x.real != nil {
		r.Disks = fmt.Sprintf("Power cuts on %s: %d. Write errors: %d.", x.fileSystem, x.real.cuts, x.real.writeErrors)
	}
	if r.Failed() && c.cluster.Cluster != nil {
		r.Kept = c.cluster.Dir
	}
}

// Clients returns the clients' verdict, if any. It omits "PASSED" if another check failed.
func (r report) Clients() string {
	switch v := r.Verdict; {
	case v.Groups == 0 && len(v.Faults) == 0:
		return ""
	case len(r.Broken) > 0:
		return strings.Replace(v.String(), "PASSED:", "The clients saw nothing wrong:", 1)
	default:
		return v.String()
	}
}

// text is the verdict for the terminal.
func (r report) text(file string) string {
	var b strings.Builder
	for _, why := range r.Broken {
		fmt.Fprintf(&b, "FAILED: %s\n", strings.TrimSpace(why))
	}
	if said := r.Clients(); said != "" {
		fmt.Fprintln(&b, said)
	}
	if r.Disks != "" {
		fmt.Fprintln(&b, r.Disks)
	}
	if r.Kept != "" {
		fmt.Fprintf(&b, "The logs and data of the nodes are kept in %s\n", r.Kept)
	}
	fmt.Fprintf(&b, "Faults injected: %d. Report: %s\nTo reproduce: %s", len(r.Events), file, r.Again)
	return b.String()
}

func (r report) write(file string) error {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	if err := page.Execute(f, r); err != nil {
		f.Close()
		return err
	}
	return f.Close()
}

// Sizes of the drawing, in its own units.
const (
	width  = 1000
	height = 120 // of one curve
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

// Lane returns the y coordinate of a node's timeline.
func (report) Lane(node int) int { return 30 * node }

// Nodes returns the cluster size.
func (r report) Nodes() int {
	if slices.ContainsFunc(r.Events, func(e event) bool { return kinds[e.Kind].machines }) {
		return maxNodes
	}
	return 3
}

// Lanes maps each node ID to its Lane.
func (r report) Lanes() map[int]int {
	lanes := map[int]int{}
	for n := 1; n <= r.Nodes(); n++ {
		lanes[n] = r.Lane(n)
	}
	return lanes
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

// Failed says whether anything was wrong.
func (r report) Failed() bool { return len(r.Broken) > 0 || len(r.Verdict.Faults) > 0 }

// bar is a stretch of time on one node's line.
type bar struct {
	X, Width float64
	Node     int
	Kind     string
	What     string
}

// Bars are the faults.
func (r report) Bars() (all []bar) {
	for _, e := range r.Events {
		for _, n := range e.Nodes {
			all = append(all, bar{r.x(e.From), max(2, r.x(e.Until)-r.x(e.From)), n, e.Kind, fmt.Sprintf("%.1f s: %s", e.From.Seconds(), e.What)})
		}
	}
	return all
}

// Leaders are the stretches in which a node led the Raft quorum.
func (r report) Leaders() (all []bar) {
	for _, s := range r.Samples {
		x := r.x(s.At)
		if n := len(all); n > 0 && all[n-1].Node == s.Leads {
			all[n-1].Width = x - all[n-1].X
			continue
		}
		all = append(all, bar{X: x, Width: 1, Node: s.Leads})
	}
	return all
}

// curve is one line of the drawing.
type curve struct {
	Name, Points, Most string
}

// Curves returns the charts of throughput, latency and lag.
func (r report) Curves() []curve {
	curves := []struct {
		name, unit string
		value      func(now, before sample) float64
	}{
		{"records acknowledged per second", "", func(now, before sample) float64 { return float64(now.Acked - before.Acked) }},
		{"records consumed per second by all groups", "", func(now, before sample) float64 { return float64(now.Received - before.Received) }},
		{"longest wait for an acknowledgement", " s", func(now, _ sample) float64 { return now.Stall.Seconds() }},
		{"lag of the slowest group", "", func(now, _ sample) float64 { return float64(now.Unread) }},
	}
	var drawn []curve
	for _, c := range curves {
		most, values := 0.0, make([]float64, len(r.Samples))
		for i, s := range r.Samples {
			values[i] = c.value(s, r.Samples[max(0, i-1)])
			most = max(most, values[i])
		}
		var points strings.Builder
		for i, s := range r.Samples {
			fmt.Fprintf(&points, "%.1f,%.1f ", r.x(s.At), height-values[i]/max(most, 1e-9)*(height-14))
		}
		drawn = append(drawn, curve{c.name, points.String(), fmt.Sprintf("%.4g%s", most, c.unit)})
	}
	return drawn
}
