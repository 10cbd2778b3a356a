// Command chaos runs a cluster under the verification workload or a user's applications, injects faults,
// and checks the clients' histories and the nodes' disks. `make chaos` runs it.
//
// A plan (package plan) is drawn from a seed or read from a file, and fitted to the backend (load.go).
// play.go resolves each event to steps, which the injector begins and ends. A watcher records the
// timeline, an inspection compares the nodes afterwards, and checks.go sorts all findings into the rows
// of the report. Labels such as C13 and S01 refer to docs/guide/chaos-testing.md.
//
// Each step has a goroutine, and claims the process, disk or clock that it changes. A seed reproduces
// the plan, but not the timing of the cluster.
package main

import (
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
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/integration/internal/realdisk"
)

var (
	seed     = flag.Uint64("seed", rand.Uint64()>>32, "seed for the fault plan and the workload; the same seed injects the same faults")
	total    = flag.Duration("time", 2*time.Minute, "how long to inject faults, such as 90s or 10m")
	faults   = flag.String("faults", "", "comma-separated fault types (default: all)")
	scenario = flag.String("scenario", "", "run fixed scenarios instead of random faults: a YAML or JSON file, all, or any of "+strings.Join(scenarioNames(), ","))
	rate     = flag.Int("rate", 200, "records per second for each of the two producers")
	app      = flag.String("app", "", "shell command of an application to test")
	wait     = flag.Bool("wait", false, "wait for an application that is started elsewhere")
	topic    = flag.String("topic", "", "the topic that the application consumes (default: input)")
	input    = flag.String("input", "", "a file with the topic's records, one per line (default: generated)")
	disk     = flag.String("disk", "", "run the ordinary binary on real file systems, ext4 or xfs; needs root")
	set      = flag.String("set", "", "space-separated broker settings, such as flush.on.ack=false")
	pageFile = flag.String("report", "chaos.html", "path of the HTML report; the other results are in a directory beside it")

	selected backend // by -kafka and -disk
)

func isSet(name string) (set bool) {
	flag.Visit(func(f *flag.Flag) { set = set || f.Name == name })
	return set
}

func main() {
	if realdisk.IsServer() {
		if err := realdisk.Serve(); err != nil {
			fmt.Fprintln(os.Stderr, "chaos: disk server:", err)
			os.Exit(1)
		}
		return
	}
	flag.BoolFunc("kafka", "test Apache Kafka instead: -kafka=4.4, or -kafka=1.1.1 with ZooKeeper", selected.setKafka)
	flag.Parse()
	selected.fileSystem = *disk
	switch {
	case flag.NArg() > 0:
		usageError("unexpected argument %q: separate list items with commas, without spaces", flag.Arg(0))
	case *rate < 1:
		usageError("the rate must be at least 1")
	case *app == "" && !*wait && *topic+*input != "":
		usageError("TOPIC and INPUT need APP or WAIT")
	case *app != "" && *wait:
		usageError("leave out APP or WAIT")
	case selected.kafka && *disk != "":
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
		if !ok || key == "" {
			usageError("invalid setting %q: write key=value, and separate settings with spaces", setting)
		}
		all[key] = value
	}
	return all
}

func playRandom(ctx context.Context) (passed bool) {
	switch {
	case *faults != "":
	case *disk != "":
		*faults = realDiskDefaults
	case *app != "":
		*faults = appDefaults
	case *wait:
		*faults = externalAppDefaults
	case selected.kafka:
		*faults = signals
	}
	j, err := selected.draw(*faults)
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
		switch j, err := selected.load(name); {
		case err == nil:
			names, jobs[name] = append(names, name), j
		case *scenario != "all" || !errors.Is(err, errUnsupported):
			usageError("%v", err)
		}
	}
	return names, jobs
}

func playScenarios(ctx context.Context) (passed bool) {
	names, jobs := loadScenarios()
	if name := names[0]; len(names) == 1 {
		return (jobs[name] == nil || playPlan(ctx, jobs[name], variable("SCENARIO", name), *pageFile)) && playTests(ctx, names)
	}
	begun := time.Now()
	var failed []string
	for _, name := range names {
		if jobs[name] == nil {
			continue
		}
		fmt.Printf("\n== %s\n", name)
		passed := playPlan(ctx, jobs[name], variable("SCENARIO", name), strings.TrimSuffix(*pageFile, ".html")+"-"+filepath.Base(name)+".html")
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

// playTests runs the tests of some scenarios at full length, side by side.
func playTests(ctx context.Context, names []string) (passed bool) {
	folders, tests := map[string]bool{}, map[string]bool{}
	for _, name := range names {
		for _, path := range scenarioTests[name] {
			folder, test := filepath.Split(path)
			folders["./"+folder], tests[test] = true, true
		}
	}
	if selected.kafka || *disk != "" || len(tests) == 0 {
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
func playPlan(ctx context.Context, j *job, how, file string) (passed bool) {
	again := fmt.Sprint("make chaos SEED=", j.Seed, how)
	for _, name := range []string{"rate", "disk", "set", "app", "wait", "topic", "input"} {
		if isSet(name) {
			again += variable(strings.ToUpper(name), flag.Lookup(name).Value.String())
		}
	}
	again += variable("KAFKA", selected.kafkaVersion()) + variable("PLANT", os.Getenv("PLANT"))
	fmt.Println(again) // printed first, so that an aborted run can be reproduced
	for _, what := range j.skipped {
		fmt.Println("skipped:", what)
	}
	c := &chaos{job: *j, cluster: cluster{backend: selected}, ownProcessGroups: true, screen: verify.NewScreen(os.Stdout),
		results: strings.TrimSuffix(file, ".html") + "-results"}
	activeRun.Store(c)
	defer activeRun.Store(nil)
	r := c.run(ctx)
	r.Again = again
	fmt.Println(r.text(file))
	if err := r.write(file); err != nil {
		fmt.Fprintln(os.Stderr, "chaos: cannot save the report:", err)
		return false
	}
	return !r.Failed
}

var shellWord = regexp.MustCompile(`^[\w,./=-]+$`)

// variable returns an argument for make with a leading space, or "" if the value is empty.
func variable(name, value string) string {
	if value == "" {
		return ""
	}
	if !shellWord.MatchString(value) {
		value = "'" + strings.ReplaceAll(value, "'", `'\''`) + "'"
	}
	return " " + name + "=" + value
}
