// Command chaos runs a cluster under the workload of `barnabas verify` or a user's applications, injects faults,
// and checks the clients' histories and the nodes' disks. `make chaos` runs it.
//
// A plan (package plan) is drawn from a seed (draw.go) or read from a file (scenarios.go). It is then changed by
// the flags (overrides.go), validated (validate.go) and fitted to the backend (job.go).
// play.go resolves each event to steps, which the injector begins and ends. A watcher records the
// timeline, an inspection compares the nodes afterwards, and checks.go sorts all findings into the rows
// of the report. comparison.go runs one plan on several backends, and shrink.go reruns one with fewer events.
// Labels such as C13 and S01 refer to docs/reference/chaos.md.
//
// Each step has a goroutine, and claims the process, disk or clock that it changes. A seed reproduces
// the plan, but not the timing of the cluster.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/realdisk"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func main() {
	if realdisk.IsServer() {
		if err := realdisk.Serve(); err != nil {
			fmt.Fprintln(os.Stderr, "chaos: disk server:", err)
			os.Exit(1)
		}
		return
	}
	parseArguments()
	if *disk != "" {
		err := realdisk.Check(*disk)
		if err == nil {
			err = realdisk.Isolate()
		}
		if err != nil {
			usageError("%v", err)
		}
	}
	ctx := handleSignals()
	play := playRandom
	if *scenario != "" {
		play = playScenarios
	}
	if *toShrink != "" {
		play = playShrink
	}
	verdict := play(ctx)
	if ctx.Err() != nil {
		os.Exit(interrupted)
	}
	os.Exit(exitCodes[verdict])
}

// exitCodes leaves out 2, which is that of a usage error.
var exitCodes = map[audit.Verdict]int{audit.Passed: 0, audit.Failed: 1, audit.Inconclusive: 3}

// interrupted is the exit code after a signal.
const interrupted = 130

// activeRun is the run that a signal interrupts. It is nil between runs and during scenario tests.
var activeRun atomic.Pointer[chaos]

// handleSignals returns a context that the first signal cancels, after which the history so far is
// verified. On a second signal, on SIGHUP, or before the workload has started, the program cleans
// up and exits without a verdict.
func handleSignals() context.Context {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // Ctrl-C ends a `| tee` too
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		signal.Notify(signals, syscall.SIGHUP)
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		first, at := <-signals, time.Now()
		cancel()
		if c := activeRun.Load(); c == nil || c.loadStarted.Load() && first != syscall.SIGHUP {
			if c != nil {
				c.screen.Say("no more faults; a verdict follows, unless you press Ctrl-C again")
			}
			for <-signals != syscall.SIGHUP && time.Since(at) < time.Second { // timeout(1) sends each twice
			}
		}
		if c := activeRun.Load(); c != nil {
			c.t.abort()
			c.screen.Say("ended without a verdict")
		}
		os.Exit(interrupted)
	}()
	return ctx
}

func playRandom(ctx context.Context) audit.Verdict {
	switch {
	case *faults != "":
	case *disk != "":
		*faults = realDiskDefaults
	case *app != "" && *produces != "":
		*faults = producerDefaults
	case *app != "":
		*faults = consumerDefaults
	case *wait:
		*faults = externalAppDefaults
	case selected.kafka || selected.compared:
		*faults = signals
	}
	j, err := selected.draw(*faults, *total, flagOverrides())
	if err != nil {
		usageError("%v", err)
	}
	return playPlan(ctx, j, variable("TIME", total.String())+variable("FAULTS", *faults), *pageFile)
}

// loadScenarios reads all selected scenarios before any runs. One that consists of tests has no job.
func loadScenarios() (names []string, jobs map[string]*job) {
	for _, name := range []string{"time", "faults"} {
		if isSet(name) {
			usageError("a scenario has its own time and faults: leave out %s", strings.ToUpper(name))
		}
	}
	wanted, jobs := strings.Split(*scenario, ","), map[string]*job{}
	if *scenario == "all" {
		wanted = scenarioNames()
	}
	for _, name := range wanted {
		switch j, err := selected.readScenario(name, flagOverrides()); {
		case err == nil:
			names, jobs[name] = append(names, name), j
		case *scenario != "all" || !errors.Is(err, errUnsupported):
			usageError("%v", err)
		}
	}
	return names, jobs
}

func playScenarios(ctx context.Context) audit.Verdict {
	names, jobs := loadScenarios()
	if name := names[0]; len(names) == 1 {
		if jobs[name] != nil {
			verdict := playPlan(ctx, jobs[name], variable("SCENARIO", name), *pageFile)
			if verdict != audit.Passed {
				return verdict
			}
		}
		return playTests(ctx, names)
	}
	begun := time.Now()
	byVerdict := map[audit.Verdict][]string{}
	for _, name := range names {
		if jobs[name] == nil {
			continue
		}
		fmt.Printf("\n== %s\n", name)
		verdict := playPlan(ctx, jobs[name], variable("SCENARIO", name), strings.TrimSuffix(*pageFile, ".html")+"-"+filepath.Base(name)+".html")
		if ctx.Err() != nil {
			fmt.Printf("\nInterrupted during %s. Earlier failures: %v\n", name, byVerdict[audit.Failed])
			return audit.Inconclusive
		}
		byVerdict[verdict] = append(byVerdict[verdict], name)
	}
	ofTests := playTests(ctx, names)
	byVerdict[ofTests] = append(byVerdict[ofTests], "the tests above")
	for _, verdict := range []audit.Verdict{audit.Inconclusive, audit.Failed} {
		if affected := byVerdict[verdict]; affected != nil {
			fmt.Printf("\n%s: %s, of %d scenarios.\n", strings.ToUpper(string(verdict)), strings.Join(affected, ", "), len(names))
		}
	}
	verdict := worst(slices.Collect(maps.Keys(byVerdict))...)
	if verdict == audit.Passed {
		fmt.Printf("\nPASSED: all %d scenarios, in %v.\n", len(names), time.Since(begun).Round(time.Second))
	}
	return verdict
}

// playTests runs the tests of some scenarios at full length, side by side.
func playTests(ctx context.Context, names []string) audit.Verdict {
	folders, tests := map[string]bool{}, map[string]bool{}
	for _, name := range names {
		for _, path := range scenarioTests[name] {
			folder, test := filepath.Split(path)
			folders["./"+folder], tests[test] = true, true
		}
	}
	if selected != (backend{}) || testtool.Download() != "" || len(tests) == 0 {
		return audit.Passed
	}
	chosen := slices.Sorted(maps.Keys(tests))
	fmt.Printf("\n== %s\n", strings.Join(chosen, ", "))
	args := []string{"-tags=release", "-count=1", "-timeout=30m", "-parallel=3", "-run=^(" + strings.Join(chosen, "|") + ")$"}
	cmd := exec.CommandContext(ctx, "tools/gotest.sh", append(args, slices.Sorted(maps.Keys(folders))...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), "BARNABAS_LONG=1", "CI=true") // a test that is skipped fails, and says what it lacks
	err := cmd.Run()
	if err != nil {
		return audit.Failed
	}
	return audit.Passed
}

// playPlan runs a plan, or compares systems with it, and prints the verdict. how holds the make variables
// that select this plan.
func playPlan(ctx context.Context, j *job, how, file string) audit.Verdict {
	again := reproduction(j, how)
	fmt.Println(again) // printed first, so that an aborted run can be reproduced
	for _, what := range j.skipped {
		fmt.Println("skipped:", what)
	}
	if rivals != nil {
		return playComparison(ctx, j, again, file)
	}
	r := playOn(ctx, selected, j, again, file, os.Stdout)
	if r.Failed && len(r.Events) > 1 {
		fmt.Println("To find the faults that matter:", onSavedPlan("SHRINK", filepath.Join(r.Results, "plan.yaml")))
	}
	return r.Verdict
}

// playOn runs a plan on a new cluster, prints its progress and its verdict to out, and saves the report.
func playOn(ctx context.Context, b backend, j *job, again, file string, out io.Writer) report {
	c := &chaos{job: *j, cluster: cluster{backend: b}, ownProcessGroups: true, screen: verify.NewScreen(out), results: resultsOf(file)}
	activeRun.Store(c)
	defer activeRun.Store(nil)
	r := c.run(ctx)
	r.Again = again
	fmt.Fprintln(out, r.text(file))
	err := r.write(file)
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos: cannot save the report:", err)
		r.Verdict = audit.Failed
	}
	return r
}

// resultsOf returns the directory that belongs to an HTML report.
func resultsOf(file string) string { return strings.TrimSuffix(file, ".html") + "-results" }
