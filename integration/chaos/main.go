// Command chaos runs a cluster under the verification workload, injects faults, and checks the
// clients' histories and the nodes' disks. It prints a verdict and writes an HTML report. `make
// chaos` runs it.
//
// A plan is a list of steps, drawn from a seed or fixed by a scenario. Each step names a kind of
// fault, which the injector begins and ends. A watcher records the timeline, and an inspection
// compares the nodes afterwards. Labels such as C13 and S01 refer to docs/guide/chaos-testing.md.
//
// One goroutine runs the steps, one at a time. The workload, watcher and health probes run
// concurrently with it. A seed reproduces the plan, but not the timing of the cluster.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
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
	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/realdisk"
)

var (
	seed     = flag.Uint64("seed", rand.Uint64()>>32, "seed for the fault plan and the workload; the same seed injects the same faults")
	total    = flag.Duration("time", 2*time.Minute, "how long to inject faults, such as 90s or 10m")
	faults   = flag.String("faults", "", "comma-separated fault types (default: all)")
	scenario = flag.String("scenario", "", "run fixed scenarios instead of random faults: all, or any of "+strings.Join(scenarioNames(), ","))
	rate     = flag.Int("rate", 200, "records per second for each of the two producers")
	kafka    = flag.Bool("kafka", false, "test Apache Kafka 4.4 instead, with the faults "+signals)
	disk     = flag.String("disk", "", "run the ordinary binary on real file systems, ext4 or xfs; needs root")
	set      = flag.String("set", "", "space-separated broker settings, such as flush.on.ack=false")
	pageFile = flag.String("report", "chaos.html", "path of the HTML report")
)

func main() {
	if realdisk.IsServer() {
		if err := realdisk.Serve(); err != nil {
			fmt.Fprintln(os.Stderr, "chaos: disk server:", err)
			os.Exit(1)
		}
		return
	}
	flag.Parse()
	switch {
	case flag.NArg() > 0:
		usageError("unexpected argument %q: separate list items with commas, without spaces", flag.Arg(0))
	case *rate < 1:
		usageError("the rate must be at least 1")
	case *kafka && *disk != "":
		usageError("real disks are not supported with Apache Kafka: leave out DISK or KAFKA")
	}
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
	switch passed := play(ctx); {
	case ctx.Err() != nil:
		os.Exit(interrupted)
	case !passed:
		os.Exit(1)
	}
}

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

func usageError(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "chaos: "+format+"\n", args...)
	os.Exit(2)
}

// settings parses the -set flag.
func settings() map[string]string {
	all := map[string]string{}
	for setting := range strings.FieldsSeq(*set) {
		key, value, ok := strings.Cut(setting, "=")
		switch {
		case !ok || key == "":
			usageError("invalid setting %q: write key=value, and separate settings with spaces", setting)
		case key == "log.dirs" || key == "log.dir":
			usageError("%s cannot be set, because faults destroy data there: BARNABAS_LOGS selects where a run creates its directories", key)
		}
		all[key] = value
	}
	return all
}

func playRandom(ctx context.Context) (passed bool) {
	if *kafka {
		*faults = cmp.Or(*faults, signals)
	}
	if *disk != "" {
		*faults = cmp.Or(*faults, realDiskDefaults)
	}
	names, err := choose(*faults)
	if err != nil {
		usageError("%v", err)
	}
	for _, name := range names {
		if *kafka && !isSignal(name) {
			usageError("%s is not supported with Apache Kafka. Supported: %s", name, signals)
		}
		if err := checkDisk(name, *disk); err != nil {
			usageError("%v", err)
		}
	}
	how := fmt.Sprint("TIME=", *total)
	if *faults != "" {
		how += " FAULTS=" + *faults
	}
	plan := randomPlan(rand.New(rand.NewPCG(*seed, 0)), names, 3, *total)
	if len(plan) == 0 {
		usageError("no fault of this seed fits into %v: increase TIME", *total)
	}
	return playPlan(ctx, plan, verify.Options{}, limits{}, how, *pageFile)
}

func playScenarios(ctx context.Context) (passed bool) {
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "time" || f.Name == "faults" {
			usageError("a scenario has its own time and faults: leave out %s", strings.ToUpper(f.Name))
		}
	})
	names := strings.Split(*scenario, ",")
	if *scenario == "all" {
		names = slices.DeleteFunc(scenarioNames(), func(name string) bool { return checkScenarioDisk(name, *disk) != nil })
	}
	for _, name := range names {
		if !slices.Contains(scenarioNames(), name) {
			usageError("there is no scenario %q: all, %s", name, strings.Join(scenarioNames(), ", "))
		}
		if err := checkScenarioDisk(name, *disk); err != nil {
			usageError("%v", err)
		}
		if *set != "" && scenarios[name] == nil {
			usageError("%s consists of tests with their own settings: leave out SET", name)
		}
		if *kafka && !supportsKafka(name) {
			usageError("%s is not supported with Apache Kafka. Supported: %s", name, strings.Join(slices.DeleteFunc(scenarioNames(), func(n string) bool { return !supportsKafka(n) }), ","))
		}
	}
	if len(names) == 1 {
		return playScenario(ctx, names[0], *pageFile) && playTests(ctx, names)
	}
	begun := time.Now()
	var failed []string
	for _, name := range names {
		if scenarios[name] == nil {
			continue
		}
		fmt.Printf("\n== %s\n", name)
		passed := playScenario(ctx, name, strings.TrimSuffix(*pageFile, ".html")+"-"+name+".html")
		if ctx.Err() != nil {
			fmt.Printf("\nInterrupted during %s. Earlier failures: %v\n", name, failed)
			return false
		}
		if !passed {
			failed = append(failed, name)
		}
	}
	if !playTests(ctx, names) {
		failed = append(failed, "the tests above")
	}
	if len(failed) > 0 {
		fmt.Printf("\nFAILED: %s, of %d scenarios.\n", strings.Join(failed, ", "), len(names))
		return false
	}
	fmt.Printf("\nPASSED: all %d scenarios, in %v.\n", len(names), time.Since(begun).Round(time.Second))
	return true
}

func isSignal(kind string) bool { return slices.Contains(strings.Split(signals, ","), kind) }

func supportsKafka(name string) bool {
	plan := scenarios[name]
	return plan != nil && !slices.ContainsFunc(plan(), func(s step) bool { return !isSignal(s.kind) })
}

// playScenario plays the plan of a scenario, if it has one.
func playScenario(ctx context.Context, name, file string) (passed bool) {
	plan := scenarios[name]
	return plan == nil || playPlan(ctx, plan(), loads[name], scenarioLimits[name], "SCENARIO="+name, file)
}

// playTests runs the tests of some scenarios at full length, side by side.
func playTests(ctx context.Context, names []string) (passed bool) {
	folders, tests := map[string]bool{}, map[string]bool{}
	for _, name := range names {
		for _, path := range scenarioTests[name] {
			folder, test := filepath.Split(path)
			folders["./"+folder], tests[test] = true, true
		}
	}
	if *kafka || *disk != "" || len(tests) == 0 {
		return true
	}
	chosen := slices.Sorted(maps.Keys(tests))
	fmt.Printf("\n== %s\n", strings.Join(chosen, ", "))
	args := []string{"run", "./tools/gotest", "-count=1", "-timeout=30m", "-parallel=3", "-run=^(" + strings.Join(chosen, "|") + ")$"}
	cmd := exec.CommandContext(ctx, "go", append(args, slices.Sorted(maps.Keys(folders))...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), "BARNABAS_LONG=1", "CI=true") // a test that is skipped fails, and says what it lacks
	return cmd.Run() == nil
}

// playPlan runs a plan on a new cluster and prints the verdict. how holds the make variables that
// select this plan.
func playPlan(ctx context.Context, plan []step, load verify.Options, within limits, how, file string) (passed bool) {
	r := report{Again: fmt.Sprintf("make chaos SEED=%d %s RATE=%d", *seed, how, *rate), Build: filepath.Base(cmp.Or(os.Getenv("BARNABAS_BIN"), version))}
	if plant := os.Getenv("PLANT"); plant != "" {
		r.Again += " PLANT=" + plant
	}
	if *kafka {
		r.Again, r.Build = r.Again+" KAFKA=1", "Apache Kafka 4.4"
	}
	if *disk != "" {
		r.Again += " DISK=" + *disk
	}
	if *set != "" {
		r.Again += fmt.Sprintf(" SET=%q", *set)
	}
	fmt.Println(r.Again) // printed first, so that an aborted run can be reproduced
	c := &chaos{cluster: cluster{kafka: *kafka, fileSystem: *disk, settings: settings()}, limits: within, ownProcessGroups: true, screen: verify.NewScreen(os.Stdout)}
	activeRun.Store(c)
	defer activeRun.Store(nil)
	load.Seed, load.Rate, load.Replicas, load.Patience = *seed, *rate, 3, harness.StartLimit
	r.Verdict, r.Broken = c.run(ctx, plan, load)
	r.collect(c)
	err := r.write(file)
	if r.Kept != "" { // the next run overwrites the other one
		err = errors.Join(err, r.write(filepath.Join(r.Kept, filepath.Base(file))))
	}
	if err != nil {
		r.Broken = append(r.Broken, err.Error())
	}
	fmt.Println(r.text(file))
	return !r.Failed()
}
