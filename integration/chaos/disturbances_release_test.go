//go:build release

// CI leaves out these tests, which run many applications in real time for several minutes.

package main

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The commands of the programs in testdata/planted. An argument plants a bug.
const (
	plantedConsumer  = `exec "$BARNABAS_TOOLS/venv/bin/python" -B consumer.py`
	plantedProducer  = `exec "$BARNABAS_TOOLS/venv/bin/python" -B producer.py`
	plantedHighLevel = `exec java -Xmx64m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$PLANTED_CLASSPATH" HighLevel`
)

// plantedBug is exposed by one kind of fault, and fails one check.
type plantedBug struct{ name, fault, check string }

// plantedRow is a correct application, which gets the faults of all bugs in turn, and its faulty variants.
type plantedRow struct {
	name, command string
	forbid        []string
	bugs          []plantedBug
}

var plantedRows = []plantedRow{
	{"cut", plantedHighLevel, []string{"zombies"}, []plantedBug{{"goes-on", "cut-app-zookeeper", "zombies"}}},
	{"latency", plantedProducer, nil, []plantedBug{{"short-timeout", "delay-app", "crashes"}}},
	{"produce", plantedProducer, []string{"repeated"}, []plantedBug{{"not-idempotent", "lose-produce-response", "repeated"}}},
	{"commit", plantedConsumer, []string{"rewinds"}, []plantedBug{
		{"unhandled-commit-error", "fail-commit", "crashes"}, {"retries-stale-commit", "lose-commit-response", "rewinds"}}},
	{"rebalance", plantedConsumer, nil, []plantedBug{
		{"commits-unprocessed-on-revoke", "rebalance", "lost"}, {"remembers-unprocessed", "expire-session", "lost"}}},
	{"duplicate", plantedConsumer, []string{"repeated"}, []plantedBug{{"not-idempotent", "duplicate", "repeated"}}},
	{"poison", plantedConsumer, nil, []plantedBug{{"dies-on-poison", "poison", "behind"}}},
}

// The producers share a topic, because the run writes its own records beside each.
var producersTopic = plan.Topic{Name: "events", Partitions: 1, Input: plan.None, ID: `event=(\w+)`}

func (row plantedRow) nameOf(bug plantedBug) string { return row.name + "-" + bug.name }

// add gives an application its timed faults, and a consumer a topic of its own.
func (row plantedRow) add(p *plan.Plan, name, argument string, events ...plan.Event) {
	topic := plan.Topic{Name: name, Partitions: 1, Rate: 4}
	a := plan.App{Name: name, Command: row.command + " " + argument, Dir: "testdata/planted", Topic: name, Forbid: row.forbid}
	switch row.command {
	case plantedProducer:
		a.Topic, a.Produces = "", producersTopic.Name
	case plantedHighLevel:
		topic.Partitions, a.Instances = 2, 2
	}
	if argument == "dies-on-poison" { // the run waits this long for it
		a.Timeout = plan.Duration(30 * time.Second)
	}
	p.Apps = append(p.Apps, a)
	if a.Topic != "" {
		p.Topics = append(p.Topics, topic)
	}
	for _, e := range events {
		e.Target = name + "/1"
		p.Events = append(p.Events, e)
	}
}

// plantedPlan runs all applications side by side. The seed draws the times and durations, as for a random plan.
// Each fault then lasts longer by extra.
func plantedPlan(seed uint64, extra time.Duration) plan.Plan {
	p, random := plan.New(), rand.New(rand.NewPCG(seed, 0))
	p.Seed, p.Topics = seed, []plan.Topic{producersTopic}
	for _, row := range plantedRows {
		var drawn []plan.Event
		for _, bug := range row.bugs {
			e := randomEvents(random, []string{bug.fault}, 3, time.Minute)[0]
			if e.Kind == "delay-app" {
				e.Delay = plan.Duration(1500 * time.Millisecond)
			}
			e.Lasts += plan.Duration(extra)
			drawn = append(drawn, e)
		}
		events := plan.Timed(drawn)
		row.add(&p, row.name+"-correct", "", events...)
		for i, bug := range row.bugs {
			row.add(&p, row.nameOf(bug), bug.name, events[i])
		}
	}
	return p
}

func preparePlanted(t *testing.T) {
	testtool.Need(t, testtool.Python)
	testtool.Need(t, testtool.Java)
	jars, classes := filepath.Join(testtool.Need(t, testtool.Kafka082), "*"), t.TempDir()
	out, err := exec.Command("javac", "-nowarn", "-proc:none", "-cp", jars, "-d", classes, "testdata/planted/HighLevel.java").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	logging := filepath.Join(testtool.Root(t), "internal", "testtool", "logging", "log4j1")
	t.Setenv("PLANTED_CLASSPATH", strings.Join([]string{classes, logging, jars}, ":"))
	t.Setenv("BARNABAS_LOGS", testtool.Folder(t)) // the failed runs keep their directories
}

// runPlanted requires that the correct applications pass, and returns the faulty ones whose bug the run missed.
func runPlanted(t *testing.T, b backend, seed uint64) (missed []string) {
	var extra time.Duration
	if b.kafka { // its only run must find every bug, although its JVMs stall for seconds on a busy machine
		extra = 15 * time.Second
	}
	j, err := b.refit(plantedPlan(seed, extra))
	if err != nil {
		t.Fatal(err)
	}
	c := &chaos{job: *j, cluster: cluster{backend: b}, screen: verify.NewScreen(io.Discard), results: testtool.Folder(t)}
	r := c.run(t.Context())
	t.Log(r.text("-"))
	expectVerdict(t, r, audit.Passed, "C1", runCheck)
	for _, row := range plantedRows {
		correct := row.name + "-correct"
		gotFaults := 0
		for _, e := range r.counted() {
			if e.affects(correct) {
				gotFaults++
			}
		}
		if verdict, _ := r.decisive(correct); verdict != audit.Passed || gotFaults != len(row.bugs) {
			t.Errorf("%s: %s after %d of %d faults", correct, verdict, gotFaults, len(row.bugs))
		}
		for _, bug := range row.bugs {
			if !foundAfterFault(t, r, row.nameOf(bug), bug) {
				missed = append(missed, row.nameOf(bug))
			}
		}
	}
	t.Logf("seed %d missed %d bugs: %v", seed, len(missed), missed)
	return missed
}

// foundAfterFault also requires that the report blames the fault for a loss, and shows the commit that covered it.
func foundAfterFault(t *testing.T, r report, app string, bug plantedBug) bool {
	fault := slices.IndexFunc(r.Events, func(e injection) bool { return e.affects(app) })
	row := slices.IndexFunc(r.Checks, func(c audit.Check) bool { return c.ID == app+"/"+bug.check && hasFailed(c) })
	if fault < 0 || row < 0 {
		return false
	}
	if bug.check == "lost" {
		if cause := r.causes[r.Checks[row].ID][0]; cause.event != fault {
			t.Errorf("the report does not blame %s for the losses of %s: %+v", bug.fault, app, cause.first.Evidence)
		}
		for _, loss := range r.Losses {
			if loss.App == app && (loss.Commit == nil || loss.Commit.Member == "") {
				t.Errorf("the report lacks the commit or its member: %s", loss.Describe(r.Start))
			}
		}
	}
	findings := r.Checks[row].Findings
	return r.Since(findings[len(findings)-1].At) >= r.Events[fault].From
}

func TestDisturbancesExposePlantedBugs(t *testing.T) {
	preparePlanted(t)
	const seeds, atOnce = 10, 3
	missed, slots := make([][]string, seeds), make(chan struct{}, atOnce)
	var runs sync.WaitGroup
	for i := range seeds {
		slots <- struct{}{}
		runs.Go(func() { // t.Setenv rules out t.Parallel
			defer func() { <-slots }()
			t.Run(fmt.Sprint("seed-", i+1), func(t *testing.T) { missed[i] = runPlanted(t, backend{}, uint64(i+1)) })
		})
	}
	runs.Wait()
	if all := slices.Sorted(slices.Values(slices.Concat(missed...))); len(slices.Compact(slices.Clone(all))) < len(all) {
		t.Errorf("a bug was missed in more than one run: %v", all)
	}
}

// One plan has binary input, a listener with SASL and TLS, and an own check. The check fails only after a duplicate,
// so that shrinking must keep just that event.
func TestRealApplicationFitsAndItsFailureShrinks(t *testing.T) {
	testtool.Need(t, testtool.Python)
	dir := t.TempDir()
	run := func(args string, status int, want string) {
		t.Helper()
		p := startChaos(t, "REPORT="+filepath.Join(dir, "chaos.html")+" "+args, "BARNABAS_LOGS="+t.TempDir(), "BARNABAS_TOOLS="+testtool.Dir(t))
		err := p.WaitFor(10 * harness.StartLimit)
		got := 0
		if exit, failed := errors.AsType[*exec.ExitError](err); failed {
			got = exit.ExitCode()
		}
		if got != status || !strings.Contains(p.Tail(60), want) {
			t.Fatalf("it ended with %v, want %d and %q:\n%s", err, status, want, p.Tail(60))
		}
	}
	run("SCENARIO=testdata/secure.yaml", 1, "FAILED: billing failed its own check.")
	for _, name := range []string{"node-1-run-1.log", "app-billing-check.log"} {
		_, err := os.Stat(filepath.Join(dir, "chaos-results", name))
		if err != nil {
			t.Error(err)
		}
	}
	run("SHRINK="+filepath.Join(dir, "chaos-results", "plan.yaml"), 0, "With 1 of the 2 events, billing/check failed in 3 of 3 runs.")
	if smallest := mustLoad(t, filepath.Join(dir, "chaos-shrink-results", "smallest.yaml")); smallest.Count("duplicate") != 1 {
		t.Errorf("the smallest plan has %v", smallest.Events)
	}
}

func TestDisturbancesExposePlantedBugsOnKafka(t *testing.T) {
	testtool.Need(t, testtool.Kafka111)
	preparePlanted(t)
	if missed := runPlanted(t, backend{kafka: true, zooKeeper: true}, 1); missed != nil {
		t.Errorf("missed: %v", missed)
	}
}
