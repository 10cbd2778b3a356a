package main

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func strictJob(events ...plan.Event) *job {
	j := &job{Plan: plan.New(events...)}
	j.Seed, j.Strict = 1, true
	return j
}

func mustLoad(t *testing.T, name string) *job {
	t.Helper()
	j, err := backend{}.readScenario(name, flagOverrides())
	if err != nil {
		t.Fatal(err)
	}
	return j
}

func runJob(t *testing.T, j *job) (*chaos, report) {
	c := &chaos{job: *j, screen: verify.NewScreen(io.Discard), results: t.TempDir()}
	r := c.run(t.Context())
	t.Log(r.Logs, r.text("-"))
	return c, r
}

// mustPass requires that all faults are injected, and that no check fails.
func mustPass(t *testing.T, j *job) (*chaos, report) {
	t.Helper()
	c, r := runJob(t, j)
	if r.Failed || len(r.Events) != j.faults() || c.history.acks == 0 {
		t.Errorf("%d of %d faults were injected; %s", len(r.Events), j.faults(), r.Summary)
	}
	return c, r
}

func expectVerdict(t *testing.T, r report, want audit.Verdict, ids ...string) {
	t.Helper()
	for _, id := range ids {
		if !slices.ContainsFunc(r.Checks, func(c audit.Check) bool { return c.ID == id && c.Verdict == want }) {
			t.Errorf("the verdict of %s is not %q", id, want)
		}
	}
}

// TestShortChaos is the chaos run of `make test`. TestChaos covers every kind of fault.
func TestShortChaos(t *testing.T) {
	t.Parallel()
	j := strictJob()
	for _, name := range []string{"kill", "freeze", "cut"} {
		j.Events = append(j.Events, plan.Event{Kind: name, After: new(plan.Duration(2 * time.Second)), Lasts: plan.Duration(kinds[name].least)})
	}
	mustPass(t, j)
}

func TestUnsyncedReplicasRaiseNoFalseAlarm(t *testing.T) {
	j := strictJob()
	j.Strict, j.Workload.Rate = false, 50
	j.Config.Settings = map[string]string{"flush.on.ack": "false"}
	_, r := mustPass(t, j)
	expectVerdict(t, r, audit.Passed, "C12")
}

func TestConsoleConsumerSurvivesBrokerFaults(t *testing.T) {
	testtool.Need(t, testtool.Java)
	testtool.Need(t, testtool.Kafka082)
	_, r := runJob(t, mustLoad(t, "examples/console-consumer.yaml"))
	expectVerdict(t, r, audit.Passed, "console/lost", "console/behind", "console/crashes", "C1")
	if r.Verdict != audit.Passed || len(r.Events) < 2 { // a busy machine may delay the kill into the freeze, and skip one of them
		t.Errorf("%d faults were injected; %s", len(r.Events), r.Summary)
	}
}

// From its first output on, the consumer holds committed records, so the time of the kill does not matter.
func TestConsumerThatCommitsFirstIsCaught(t *testing.T) {
	testtool.Need(t, testtool.Python)
	t.Setenv("BARNABAS_LOGS", testtool.Folder(t)) // the failed run keeps its directory
	j := mustLoad(t, "examples/commit-first.yaml")
	j.Apps[0].Allow = []string{"crashes"} // a commit may fail on a busy machine
	_, r := runJob(t, j)
	expectVerdict(t, r, audit.Failed, "billing/lost")
	expectVerdict(t, r, audit.Passed, "billing/behind", "C1")
}

func TestEndOfAFaultLeavesTheOthersInPlace(t *testing.T) {
	x := &injector{cluster: &cluster{Cluster: harness.Prepare(t, harness.Options{Nodes: 3, Proxied: true, Binary: "unused"})}}
	on := func(kind string) step { return step{Kind: kind, node: 1} }
	for _, kind := range []string{"cut", "deaf", "slow", "ahead"} {
		x.impose(on(kind))
	}
	x.heal(on("cut"))
	x.heal(on("slow"))
	if o := &x.overlay; !o.links[[2]int{2, 1}].Cut || o.links[[2]int{1, 2}].Cut || o.injected[1] != "clock=1h" {
		t.Errorf("links %v, injected %v", o.links, o.injected)
	}
	if x.claims.take(x.claimsOf(on("freeze"))...) == nil || x.claims.take(x.claimsOf(on("kill-all"))...) != nil {
		t.Error("exactly one fault must get the process")
	}
}
