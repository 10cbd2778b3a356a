// Command distance compares the latency of barnabas with that of Kafka 1.1.1 and ZooKeeper when the
// nodes are far apart and the clients are next to every node. It reads /proc and needs Linux.
// `make bench-distance` runs it and writes bench/DISTANCE.md.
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
	bin, results    string
	only            string // the one system to run; empty for all
	roundTrips      []time.Duration
	rounds          int
	length, jitTime time.Duration
}

func main() {
	o := options{roundTrips: []time.Duration{2 * time.Millisecond, 20 * time.Millisecond}}
	flag.StringVar(&o.bin, "bin", "bin/barnabas", "barnabas binary")
	flag.StringVar(&o.results, "results", "", "Markdown file whose results are replaced if the whole run succeeds")
	flag.StringVar(&o.only, "only", "", "run one system, without ratios: "+strings.Join(systemNames, ", "))
	flag.Func("rtt", "round trips between nodes, separated by commas (default 2ms,20ms)", func(list string) (err error) {
		o.roundTrips, err = parseRoundTrips(list)
		return err
	})
	flag.IntVar(&o.rounds, "rounds", clients/soloClients, "measured rounds per row")
	flag.DurationVar(&o.length, "time", time.Second, "length of a round for one system")
	flag.DurationVar(&o.jitTime, "jit-time", 3*time.Minute, "longest wait for each peer's JIT compiler")
	flag.Parse()
	debug.SetGCPercent(1000) // the proxies run in this process, and allocate a buffer for each read
	if err := run(o); err != nil {
		fmt.Fprintln(os.Stderr, "distance:", err)
		os.Exit(1)
	}
}

func parseRoundTrips(list string) (all []time.Duration, err error) {
	for field := range strings.SplitSeq(list, ",") {
		roundTrip, err := time.ParseDuration(field)
		if err != nil || roundTrip < 0 {
			return nil, fmt.Errorf("%q is not a round trip such as 20ms", field)
		}
		all = append(all, roundTrip)
	}
	return all, nil
}

func (o options) validate() error {
	partial := o.only != "" || o.jitTime == 0
	switch {
	case o.rounds < 1 || o.length < time.Millisecond || o.jitTime < 0:
		return errors.New("-rounds must be positive, -time at least 1ms, and -jit-time not negative")
	case o.only != "" && !slices.Contains(systemNames, o.only):
		return fmt.Errorf("-only must be one of %s", strings.Join(systemNames, ", "))
	case o.results != "" && partial:
		return errors.New("results without warm peers are not published: omit -results, or -only and -jit-time")
	}
	return nil
}

func run(o options) (err error) {
	if err := o.validate(); err != nil {
		return err
	}
	o.bin, err = filepath.Abs(o.bin)
	if err != nil {
		return err
	}
	text, err := measure.DescribeSetup(o.bin)
	if err != nil {
		return err
	}
	text += fmt.Sprintf(" %d rounds of %v.\n\n%s", o.rounds, o.length, tableHead)
	fmt.Print(text)

	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	var out report
	for _, c := range comparisons {
		if err := o.compare(ctx, c, &out); err != nil {
			return err
		}
	}
	fmt.Print(out.warmUps)
	if o.results == "" {
		return nil
	}
	return measure.ReplaceResults(o.results, text+out.rows+out.warmUps)
}
