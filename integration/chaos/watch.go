package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// watcher records the timeline of a run and displays its live status.
// mu guards the fields that follow it. reportedLeaders is indexed by node ID minus 1, and holds the results of
// cluster.leaderAt, which is silent for a node that does not respond.
type watcher struct {
	cluster *cluster
	numbers func() verify.Numbers
	screen  *verify.Screen
	begun   time.Time

	mu              sync.Mutex
	leads           int         // last agreed Raft leader; 0 before the first
	reportedLeaders []int32     // the leader that each node last reported
	events          []injection // in the order of their starts
	skipped         []string    // the events that could not be injected, and why
	samples         []sample
}

// injection is the record of a step that has run.
type injection struct {
	Lanes []string      `json:"targets"` // such as "node 1" or "billing/2"
	Kind  string        `json:"kind"`
	What  string        `json:"what"`
	From  time.Duration `json:"fromNanos"`  // since the start
	Until time.Duration `json:"untilNanos"` // 0 while it lasts

	IdleApps []string `json:"idleApps,omitempty"` // the applications that were idle when a broker fault began
	Missed   string   `json:"missed,omitempty"`   // why a fault of an application affected nothing

	others []string // the nodes that lost power beside the targets
}

// sample is a per-second snapshot of the workload counters and Raft leader.
type sample struct {
	At    time.Duration
	Leads int
	verify.Numbers
}

// watch starts a watcher. After stop, events and samples need no lock.
func watch(c *cluster, numbers func() verify.Numbers, screen *verify.Screen) (w *watcher, stop func()) {
	w = &watcher{cluster: c, numbers: numbers, screen: screen, begun: time.Now(), reportedLeaders: make([]int32, len(c.Nodes))}
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() { w.sample(ctx) })
	for i, node := range c.client.SeedBrokers() { // an unresponsive node must not delay the others
		watching.Go(func() { w.pollLeader(ctx, i, node) })
	}
	return w, func() { cancel(); watching.Wait() }
}

func (w *watcher) raftLeader() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.leads
}

// begin records the start of a fault. Calling over records its end and its real duration. reason, if
// not empty, says why it outlasted its plan, and missed why it affected nothing.
func (w *watcher) begin(s step, lanes []string, others []*harness.Node) (over func(reason string, missed error)) {
	e := injection{Lanes: lanes, Kind: s.Kind, What: s.String(), From: time.Since(w.begun)}
	for _, n := range others {
		e.others = append(e.others, "node "+n.Name)
	}
	switch {
	case kinds[s.Kind].Operation:
		w.screen.Say("%s", s)
	case s.held:
		w.screen.Say("%s for at least %v, and until every client has made progress", s, s.lasts)
	default:
		w.screen.Say("%s for %v", s, s.lasts)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	i := len(w.events)
	w.events = append(w.events, e)
	return func(reason string, missed error) {
		e.Until = time.Since(w.begun)
		if missed != nil {
			e.Missed = missed.Error()
		}
		took := (e.Until - e.From).Round(100 * time.Millisecond)
		e.What += fmt.Sprint(" for ", took)
		if took > s.lasts+time.Second && !kinds[s.Kind].Operation {
			e.What += fmt.Sprintf(" (%v planned; %s)", s.lasts, cmp.Or(reason, "the rest was spent stopping or restoring it"))
			w.screen.Say("ended: %s", e.What)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.events[i] = e
	}
}

// lastFault returns when the latest fault of a node or of the application ended, and whether another is active.
func (w *watcher) lastFault(app string) (ended time.Time, active bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range w.events {
		switch until := w.begun.Add(e.Until); {
		case !e.affects(app):
		case e.Until == 0:
			active = true
		case until.After(ended):
			ended = until
		}
	}
	return ended, active
}

func (w *watcher) skip(what fmt.Stringer, why string) {
	w.screen.Say("skipped: %s: %s", what, why)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.skipped = append(w.skipped, fmt.Sprintf("%s: %s", what, why))
}

// sample records and displays a sample every second.
func (w *watcher) sample(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	before := w.numbers()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now := w.numbers()
		w.mu.Lock()
		w.samples = append(w.samples, sample{time.Since(w.begun), agreedLeader(w.reportedLeaders), now})
		lines := []string{now.Line(before, time.Second), statusLine(w.reportedLeaders)}
		for _, e := range w.events {
			if e.Until == 0 {
				lines = append(lines, "now: "+e.What)
			}
		}
		w.mu.Unlock()
		before = now
		w.screen.Draw(lines...)
	}
}

// statusLine summarizes the nodes' states from the Raft leader that each reported.
func statusLine(named []int32) string {
	var parts []string
	for i, whom := range named {
		how := "up"
		switch {
		case whom == silent:
			how = "SILENT"
		case agreedLeader(named) == i+1:
			how = "Raft leader"
		}
		parts = append(parts, fmt.Sprintf("%d %s", i+1, how))
	}
	return "nodes: " + strings.Join(parts, ", ")
}

// agreedLeader returns the Raft leader that two nodes report, or 0. One is not enough, since an
// isolated leader does not know that it was deposed.
func agreedLeader(named []int32) int {
	for i, whom := range named {
		if whom > 0 && slices.Contains(named[:i], whom) {
			return int(whom)
		}
	}
	return 0
}

// pollLeader keeps reportedLeaders[i] current until ctx ends.
func (w *watcher) pollLeader(ctx context.Context, i int, node *kgo.Broker) {
	for more := true; more; more = clock.Sleep(ctx, 250*time.Millisecond) {
		asked, cancel := context.WithTimeout(ctx, time.Second)
		whom := w.cluster.leaderAt(asked, node)
		cancel()
		w.mu.Lock()
		w.reportedLeaders[i] = whom
		w.leads = cmp.Or(agreedLeader(w.reportedLeaders), w.leads)
		w.mu.Unlock()
	}
}

// responsive returns the given node if it responded last time, or else another that did.
func (w *watcher) responsive(node int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.reportedLeaders[node-1] != silent {
		return node
	}
	return cmp.Or(1+slices.IndexFunc(w.reportedLeaders, func(whom int32) bool { return whom != silent }), node)
}
