// Command sustained compares the end-to-end latency of barnabas and Kafka under minutes of load at a
// fixed rate, while segments roll and retention deletes them. bench/SUSTAINED.md gives the method.
// It reads /proc and needs Linux. To compare two builds:
//
//	go run ./bench/sustained -bin old,new -kafka=false -scenarios steady -rounds 1
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

type options struct {
	bins                []string
	kafka               bool
	dir, store          string
	results, profile    string
	rate, rounds        int
	length, step, warm  time.Duration
	segmentMiB, bulkMiB int
	verbose             bool
}

// scenario measures the systems, and returns its section of the results.
type scenario func(*bench, context.Context) (string, error)

var scenarios = map[string]scenario{
	"steady":     (*bench).steady,
	"min-bytes":  (*bench).minBytes,
	"max-rate":   (*bench).maxRate,
	"background": (*bench).background,
}

// allScenarios is in the order in which they run. Kafka is stopped in the last two.
const allScenarios = "steady,min-bytes,max-rate,background"

// bench is the state of one run.
type bench struct {
	options
	systems []*system // the first is the baseline of ratios
}

func main() {
	var o options
	bins := flag.String("bin", "bin/barnabas", "barnabas binaries, separated by commas")
	selected := flag.String("scenarios", allScenarios, "scenarios, separated by commas")
	flag.BoolVar(&o.kafka, "kafka", true, "measure Kafka 4.4 too")
	flag.StringVar(&o.dir, "dir", "", "parent of the temporary data directory, on the disk to measure")
	flag.StringVar(&o.store, "store", "/dev/shm", "absolute path of the parent of the object store, which should not be on the measured disk")
	flag.StringVar(&o.results, "results", "", "Markdown file whose results are replaced if the whole run succeeds")
	flag.StringVar(&o.profile, "profile", "", "directory for a CPU profile of the first barnabas node in the steady scenario")
	flag.IntVar(&o.rate, "rate", 2500, "records per second; it should saturate neither system")
	flag.IntVar(&o.rounds, "rounds", 5, "rounds per system in each scenario but max-rate")
	flag.DurationVar(&o.length, "time", 40*time.Second, "length of a round of the steady scenario")
	flag.DurationVar(&o.step, "step", 16*time.Second, "length of the other rounds")
	flag.DurationVar(&o.warm, "warm", 10*time.Minute, "longest wait for the JIT compilers of Kafka")
	flag.IntVar(&o.segmentMiB, "segment", 1, "segment size in MiB; every partition should roll within -time")
	flag.IntVar(&o.bulkMiB, "bulk", 384, "MiB in the topic that the background work processes")
	flag.BoolVar(&o.verbose, "v", false, "print the highest latencies of every second")
	flag.Parse()
	o.bins = strings.Split(*bins, ",")
	debug.SetGCPercent(800) // the clients' own pauses count as latency
	if err := run(o, strings.Split(*selected, ",")); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func (o options) validate(selected []string) error {
	for _, name := range selected {
		if scenarios[name] == nil {
			return fmt.Errorf("unknown scenario %q; choose from %s", name, allScenarios)
		}
	}
	switch {
	case min(o.rate, o.rounds, o.segmentMiB) < 1:
		return errors.New("-rate, -rounds and -segment must be positive")
	case min(o.length, o.step, o.warm) < time.Second:
		return errors.New("-time, -step and -warm must be at least 1s")
	case o.bulkMiB < minBulkMiB:
		return fmt.Errorf("-bulk must be at least %d", minBulkMiB)
	}
	return nil
}

func run(o options, selected []string) (err error) {
	if err := o.validate(selected); err != nil {
		return err
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	if o.dir, err = os.MkdirTemp(o.dir, "sustained-"); err != nil {
		return err
	}
	defer os.Remove(o.dir) // it stays if it has the logs of a failed cluster
	if o.dir, err = filepath.Abs(o.dir); err != nil {
		return err
	}
	b := &bench{options: o}
	defer func() { err = errors.Join(err, b.stopSystems()) }()
	results, err := b.describe(ctx)
	if err != nil {
		return err
	}
	fmt.Print(results)
	if err := b.startSystems(ctx); err != nil {
		return err
	}
	for name := range strings.SplitSeq(allScenarios, ",") {
		if !slices.Contains(selected, name) {
			continue
		}
		section, err := scenarios[name](b, ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		fmt.Print(section) // at once, so that a later failure does not lose it
		results += section
	}
	if o.results == "" {
		return nil
	}
	return measure.ReplaceResults(b.results, results)
}
