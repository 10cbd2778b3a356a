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
)

// watcher keeps the course of a run, and shows it.
type watcher struct {
	cluster *cluster
	load    *verify.Run
	screen  *verify.Screen
	begun   time.Time

	mu      sync.Mutex
	leads   int     // the node that leads the Raft quorum, as somebody said last; 0: nobody said so yet
	named   []int32 // whom each node has just named as that leader
	present string  // a line about the fault under way
	events  []event
	samples []sample
}

// event is a fault that struck, or a note.
type event struct {
	Nodes       []int
	Kind, What  string
	From, Until time.Duration // since the start
}

// sample is how the load went in one second.
type sample struct {
	At    time.Duration
	Leads int
	verify.Numbers
}

// watch begins to watch. After stop, events and samples need no lock.
func watch(c *cluster, load *verify.Run, screen *verify.Screen) (w *watcher, stop func()) {
	w = &watcher{cluster: c, load: load, screen: screen, begun: time.Now(), named: make([]int32, len(c.Nodes))}
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() { w.sample(ctx) })
	for i, node := range c.client.SeedBrokers() { // one that is silent does not hold up the others
		watching.Go(func() { w.pollLeader(ctx, i, node) })
	}
	return w, func() { cancel(); watching.Wait() }
}

func (w *watcher) raftLeader() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return max(w.leads, 1)
}

// begin notes that a fault strikes, until over is called.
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

// sample takes one each second, and shows it.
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

// picture is a line about the nodes, from the Raft leader that each has named.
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

// agreed is the Raft leader; 0: none. Two nodes must say the same: one that is cut off does not know that it was replaced.
func agreedLeader(named []int32) int {
	for i, whom := range named {
		if whom > 0 && slices.Contains(named[:i], whom) {
			return int(whom)
		}
	}
	return 0
}

// askWhoLeads keeps up with what a node says.
func (w *watcher) pollLeader(ctx context.Context, i int, node *kgo.Broker) {
	for more := true; more; more = wait(ctx, 250*time.Millisecond) {
		asked, cancel := context.WithTimeout(ctx, time.Second)
		whom := w.cluster.leaderAt(asked, node)
		cancel()
		w.mu.Lock()
		w.named[i] = whom
		w.leads = cmp.Or(agreedLeader(w.named), w.leads)
		w.mu.Unlock()
	}
}
