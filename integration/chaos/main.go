// Command chaos runs three brokers, puts clients of every kind on them, strikes the brokers with faults, and judges what the clients
// saw. It ends with a verdict and a page with the whole course of the run. `make chaos` runs it.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/integration/harness"
)

var (
	seed     = flag.Uint64("seed", rand.Uint64()>>32, "of the faults and of what the clients choose: the same one strikes the same")
	total    = flag.Duration("time", 3*time.Minute, "how long faults strike")
	faults   = flag.String("faults", "", "which may strike, with commas (default: all)")
	scenario = flag.String("scenario", "", "instead of chance: all, or some of "+strings.Join(scenarioNames(), ","))
	rate     = flag.Int("rate", 200, "records a second of each of the two producers")
	kafka    = flag.Bool("kafka", false, "strike Apache Kafka 4.4, with the faults "+signals)
	pageFile = flag.String("report", "chaos.html", "file for the course of the run")
)

func main() {
	flag.Parse()
	if *rate < 1 {
		refuse("the rate is at least 1")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	play := playChance
	if *scenario != "" {
		play = playScenarios
	}
	if !play(ctx) {
		os.Exit(1)
	}
}

func refuse(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "chaos: "+format+"\n", args...)
	os.Exit(2)
}

func playChance(ctx context.Context) (passed bool) {
	if *kafka {
		*faults = cmp.Or(*faults, signals)
	}
	names, err := choose(*faults)
	if err != nil {
		refuse("%v", err)
	}
	how := fmt.Sprint("TIME=", *total)
	if *faults != "" {
		how += " FAULTS=" + *faults
	}
	plan := chance(rand.New(rand.NewPCG(*seed, 0)), names, 3, *total)
	if len(plan) == 0 {
		refuse("no fault of this seed fits into %v: give it more time", *total)
	}
	return playPlan(ctx, plan, how, *pageFile)
}

func playScenarios(ctx context.Context) (passed bool) {
	names := strings.Split(*scenario, ",")
	if *scenario == "all" {
		names = scenarioNames()
	}
	for _, name := range names {
		if !slices.Contains(scenarioNames(), name) {
			refuse("there is no scenario %q: all, %s", name, strings.Join(scenarioNames(), ", "))
		}
	}
	if len(names) == 1 {
		return playScenario(ctx, names[0], *pageFile)
	}
	var failed []string
	for _, name := range names {
		if ctx.Err() != nil {
			fmt.Printf("\nEnded before %s. Failed so far: %v\n", name, failed)
			return false
		}
		fmt.Printf("\n== %s\n", name)
		if !playScenario(ctx, name, strings.TrimSuffix(*pageFile, ".html")+"-"+name+".html") {
			failed = append(failed, name)
		}
	}
	if len(failed) > 0 {
		fmt.Printf("\nFAILED: %s, of %d scenarios.\n", strings.Join(failed, ", "), len(names))
		return false
	}
	fmt.Printf("\nPASSED: all %d scenarios.\n", len(names))
	return true
}

func playScenario(ctx context.Context, name, file string) (passed bool) {
	plan, test := scenarios[name], staged[name]
	if *kafka && plan == nil {
		refuse("%s is a test of barnabas, and cannot strike Apache Kafka", name)
	}
	if plan != nil && !playPlan(ctx, plan(), "SCENARIO="+name, file) {
		return false
	}
	return *kafka || test == "" || playTest(ctx, test)
}

func playTest(ctx context.Context, path string) (passed bool) {
	folder, test := filepath.Split(path)
	cmd := exec.CommandContext(ctx, "go", "run", "./tools/gotest", "-count=1", "-timeout=30m", "-run=^"+test+"$", "./"+folder)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), "CI=true") // a test that is skipped fails, and says what it lacks
	return cmd.Run() == nil
}

// playPlan strikes one cluster, and tells the verdict. how are the words for make that choose this plan.
func playPlan(ctx context.Context, plan []step, how, file string) (passed bool) {
	r := report{Again: fmt.Sprintf("make chaos SEED=%d %s RATE=%d", *seed, how, *rate), Build: filepath.Base(cmp.Or(os.Getenv("BARNABAS_BIN"), version))}
	if plant := os.Getenv("PLANT"); plant != "" {
		r.Again += " PLANT=" + plant
	}
	if *kafka {
		r.Again, r.Build = r.Again+" KAFKA=1", "Apache Kafka 4.4"
		for _, s := range plan {
			if !slices.Contains(strings.Split(signals, ","), s.kind) {
				refuse("%s cannot strike Apache Kafka: %s", s.kind, signals)
			}
		}
	}
	c := &chaos{kafka: *kafka, random: rand.New(rand.NewPCG(*seed, 1)), screen: verify.NewScreen(os.Stdout)}
	r.Verdict, r.Broken = c.run(ctx, plan, verify.Options{Seed: *seed, Rate: *rate, Replicas: 3, Patience: harness.StartLimit})
	r.Events, r.Samples = c.events, c.samples
	if err := r.write(file); err != nil {
		r.Broken = append(r.Broken, err.Error())
	}
	fmt.Println(r.text(file))
	return !r.Failed()
}
