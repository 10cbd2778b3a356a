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
	"github.com/barnabas-mq/barnabas/internal/clock"
)

// watcher records the timeline of a run and displays its live status.
type watcher struct {
	cluster *cluster
	load    *verify.Run
	screen  *verify.Screen
	begun   time.Time

	mu      sync.Mutex
	leads   int     // last agreed Raft leader; 0 before the first
	named   []int32 // the leader that each node last reported
	present string  // a line about the fault under way
	events  []event
	samples []sample
}

// event records an injected fault.
type event struct {
	Nodes       []int
	Kind, What  string
	From, Until time.Duration // since the start
}

// sample is a per-second snapshot of the workload counters and Raft leader.
type sample struct {
	At    time.Duration
	Leads int
	verify.Numbers
}

// watch starts a watcher. After stop, events and samples need no lock.
func watch(c *cluster, load *verify.Run, screen *verify.Screen) (w *watcher, stop func()) {
	w = &watcher{cluster: c, load: load, screen: screen, begun: time.Now(), named: make([]int32, len(c.Nodes))}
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
	return max(w.leads, 1)
}

// begin records the start of a fault. Calling over records its end.
func (w *watcher) begin(s step) (over func()) {
	e := event{Kind: s.kind, What: s.String(), From: time.Since(w.begun)}
	for _, n := range w.cluster.targets(s) {
		e.Nodes = append(e.Nodes, n.ID)
	}
	w.screen.Say("%s", e.What)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.present = "now: " + e.What
	return func() {
		e.Until = time.Since(w.begun)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.present, w.events = "", append(w.events, e)
	}
}

// sample records and displays a sample every second.
func (w *watcher) sample(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var before verify.Numbers
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now := w.load.Numbers()
		w.mu.Lock()
		w.samples = append(w.samples, sample{time.Since(w.begun), agreedLeader(w.named), now})
		lines := []string{now.Line(before, time.Second), statusLine(w.named), w.present}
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

// pollLeader keeps named[i] current until ctx ends.
func (w *watcher) pollLeader(ctx context.Context, i int, node *kgo.Broker) {
	for more := true; more; more = clock.Sleep(ctx, 250*time.Millisecond) {
		asked, cancel := context.WithTimeout(ctx, time.Second)
		whom := w.cluster.leaderAt(asked, node)
		cancel()
		w.mu.Lock()
		w.named[i] = whom
		w.leads = cmp.Or(agreedLeader(w.named), w.leads)
		w.mu.Unlock()
	}
}
