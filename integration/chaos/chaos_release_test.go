//go:build release

// CI leaves out tests that inject faults into broker processes in real time.

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// nextEvent returns an event that begins a second after the previous one. Node 0 is the controller.
func nextEvent(kind string, node int, lasts time.Duration) plan.Event {
	return plan.Event{Kind: kind, Node: node, After: new(plan.Duration(time.Second)), Lasts: plan.Duration(lasts)}
}

// Injects each kind of fault once in a fixed order, then a long outage of the Raft leader.
func TestChaos(t *testing.T) {
	t.Parallel()
	var events []plan.Event
	names, _ := choose("")
	for i, name := range names {
		events = append(events, nextEvent(name, i%4, kinds[name].least))
	}
	c, r := mustPass(t, strictJob(append(events, nextEvent("kill", 0, longFault))...))
	if c.verdict.Acked < 1000 || c.verdict.Groups != 4 {
		t.Errorf("%d records reached %d groups", c.verdict.Acked, c.verdict.Groups)
	}
	file := filepath.Join(t.TempDir(), "page.html")
	if err := r.write(file); err != nil {
		t.Fatal(err)
	}
	if page, err := os.ReadFile(file); err != nil || !strings.Contains(string(page), "Raft leader") || strings.Contains(string(page), "ZgotmplZ") {
		t.Errorf("HTML report: %v\n%.2000s", err, page)
	}
}

// A new node joins and receives replicas, then the Raft leader is removed from the cluster.
func TestNodesJoinAndLeave(t *testing.T) {
	t.Parallel()
	j := strictJob(nextEvent("join", 0, 0), nextEvent("remove", 0, 0))
	j.Events[1].Target = "controller"
	j.Config.Nodes, j.Workload.Rate = 4, 50
	mustPass(t, j)
}
