package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/integration/harness"
)

// Injects each kind of fault once in a fixed order, then a long outage of the Raft leader.
func TestChaos(t *testing.T) {
	t.Parallel()
	const seed = 1
	c := &chaos{screen: verify.NewScreen(io.Discard)}
	var plan []step
	names, _ := choose("")
	for i, name := range names {
		k := kinds[name]
		plan = append(plan, step{kind: name, node: i % 4, after: time.Second, lasts: k.least})
	}
	plan = append(plan, step{kind: "kill", node: leader, after: time.Second, lasts: longFault})
	r := report{Again: "go test -run TestChaos ./integration/chaos"}
	r.Verdict, r.Broken = c.run(t.Context(), plan, verify.Options{Seed: seed, Replicas: 3, Patience: harness.StartLimit})
	if r.collect(c); r.Failed() {
		t.Error(r.Logs, r.text("-"))
	}
	if len(r.Events) != len(plan) || r.Verdict.Acked < 1000 || r.Verdict.Groups != 4 {
		t.Errorf("%d of %d faults were injected; %s", len(r.Events), len(plan), r.text("-"))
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
	c := &chaos{screen: verify.NewScreen(io.Discard)}
	plan := []step{{kind: "join", node: maxNodes, after: time.Second}, {kind: "remove", node: leader, after: time.Second}}
	r := report{Again: "go test -run TestNodesJoinAndLeave ./integration/chaos"}
	r.Verdict, r.Broken = c.run(t.Context(), plan, verify.Options{Seed: 1, Rate: 50, Replicas: 3, Patience: harness.StartLimit})
	if r.collect(c); r.Failed() || len(r.Events) != len(plan) {
		t.Error(r.Logs, r.text("-"))
	}
}

// TestShortChaos is the chaos run of `make test`. TestChaos covers every kind of fault.
func TestShortChaos(t *testing.T) {
	t.Parallel()
	c := &chaos{screen: verify.NewScreen(io.Discard)}
	var plan []step
	for _, name := range []string{"kill", "freeze", "cut"} {
		plan = append(plan, step{kind: name, node: leader, after: 2 * time.Second, lasts: kinds[name].least})
	}
	r := report{Again: "go test -run TestShortChaos ./integration/chaos"}
	r.Verdict, r.Broken = c.run(t.Context(), plan, verify.Options{Seed: 1, Replicas: 3, Patience: harness.StartLimit})
	if r.collect(c); r.Failed() || len(r.Events) != len(plan) || r.Verdict.Acked == 0 {
		t.Errorf("%d of %d faults were injected; %v %s", len(r.Events), len(plan), r.Logs, r.text("-"))
	}
}
