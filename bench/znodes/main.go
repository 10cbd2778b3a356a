// Command znodes compares znode operations on three-node ZooKeeper and barnabas clusters. It also
// measures bare Raft proposals on the leader and on a follower of three in-process nodes. Systems
// alternate in rounds, so that ratios hold when the machine's speed drifts. `make bench-znodes` runs
// it.
//
// To compare two builds on creates and offset commits:
//
//	go run ./bench/znodes -systems barnabas -bin old,new -work creates,commits
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/bench/internal/launch"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "znodes:", err)
		os.Exit(1)
	}
}

// system is one side of the comparison.
type system struct {
	name    string
	servers []string // host:port, one per node; nil for proposals
	brokers []string // Kafka addresses, one per node
	pids    []int    // of the nodes; nil for proposals
	work    string   // the current workload: "commits" or a key of operations
	propose func(ctx context.Context, path string, data []byte) error
	stop    func() error
	jvm     bool // needs a warm-up until its JIT compiler is done
}

// options are the flags.
type options struct {
	bin, jars        string
	clients, systems string
	base, rounds     int
	slice, rest      time.Duration
	warm             int
	profile          string
	work             string
	watchers         int
	verbose          bool
}

func flags() (o options) {
	flag.StringVar(&o.bin, "bin", "bin/barnabas", "the barnabas binary, or several separated by commas")
	flag.StringVar(&o.jars, "zookeeper", ".tools/zookeeper-3.9.5/lib", "folder with ZooKeeper's jars")
	flag.StringVar(&o.clients, "clients", "1,32,256", "concurrent clients, each with a connection of its own")
	flag.StringVar(&o.systems, "systems", "zookeeper,barnabas,leader,follower", "what to measure; ratios are to the first")
	flag.IntVar(&o.base, "port", 0, "first of 40 ports for each barnabas (default: any free ones)")
	flag.IntVar(&o.rounds, "rounds", 5, "rounds per system and client count")
	flag.DurationVar(&o.slice, "time", 2*time.Second, "length of one measurement in a round")
	flag.DurationVar(&o.rest, "rest", 0, "idle time before each measurement")
	flag.IntVar(&o.warm, "warm", 3, "warm-up rounds before each line, after which ZooKeeper continues until it stops improving; 0 skips the warm-up")
	flag.StringVar(&o.profile, "profile", "", "folder for CPU, block and mutex profiles of this process (the proposals) per line")
	flag.StringVar(&o.work, "work", "events,reads,creates,multis",
		"workloads: events, reads, creates, multis (ten creates each), commits (offsets, one group per client)")
	flag.IntVar(&o.watchers, "watchers", 10_000, "sessions that get each of the events")
	flag.BoolVar(&o.verbose, "v", false, "print every round")
	flag.Parse()
	return o
}

func run() (err error) {
	o := flags()
	if o.rounds < 1 || o.slice <= 0 || o.watchers < 1 {
		return errors.New("-rounds, -time and -watchers must be positive")
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	dir, err := os.MkdirTemp("", "znodes-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	all, err := start(ctx, o, dir)
	defer func() {
		for _, s := range all {
			err = errors.Join(err, s.stop())
		}
	}()
	if err != nil {
		return err
	}
	for work := range strings.SplitSeq(o.work, ",") {
		switch _, onZnodes := operations[work]; {
		case work == "events":
			err = events(ctx, o, supporting(all, work))
		case work == "commits" || onZnodes:
			err = table(ctx, o, supporting(all, work), work+"/s")
		default:
			err = fmt.Errorf("-work %q: choose from creates, reads, multis, events, commits", work)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func table(ctx context.Context, o options, all []system, what string) error {
	fmt.Printf("%-22s %8s %12s %10s %10s %10s  %-17s %9s  %-17s  %s\n",
		"system", "clients", what, "p50", "p99", "max", "ratio", "CPU", "ratio", "rounds, "+what)
	for _, n := range strings.Split(o.clients, ",") {
		c, err := strconv.Atoi(n)
		if err != nil || c < 1 {
			return fmt.Errorf("-clients %q: expected positive integers", o.clients)
		}
		if err := compare(ctx, o, all, c); err != nil {
			return err
		}
	}
	return nil
}

// start starts the systems in the order of -systems. The caller must stop them, even after an error.
func start(ctx context.Context, o options, dir string) (all []system, err error) {
	add := func(name string, config launch.System) error {
		c, err := launch.Start(ctx, config)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		_, jvm := config.(launch.ZooKeeper)
		all = append(all, system{name: name, servers: c.ZooKeeper, brokers: c.Brokers, pids: c.PIDs(), stop: c.Close, jvm: jvm})
		return nil
	}
	var proposers map[string]system
	for name := range strings.SplitSeq(o.systems, ",") {
		switch name {
		case "zookeeper":
			if err := add(name, launch.ZooKeeper{Jars: o.jars}); err != nil {
				return all, err
			}
		case "barnabas":
			bins := strings.Split(o.bin, ",")
			for i, bin := range bins {
				config := launch.Barnabas{Binary: bin, Settings: launch.Settings{"zookeeper.max.client.cnxns": "100000", "zookeeper.max.bytes": "2000000000"}}
				if o.base != 0 {
					config.FirstPort = o.base + 40*i
				}
				if len(bins) > 1 {
					name = filepath.Base(bin)
				}
				if err := add(name, config); err != nil {
					return all, err
				}
			}
		case "leader", "follower":
			if proposers == nil {
				if proposers, err = startRaft(ctx, dir); err != nil {
					return all, err
				}
			}
			all = append(all, proposers[name])
		default:
			return all, fmt.Errorf("-systems %q: choose from zookeeper, barnabas, leader, follower", o.systems)
		}
	}
	return all, nil
}

// compare measures all systems with one client count and prints the medians. The order of the
// systems rotates with each round, so that a disturbance does not affect just one of them.
func compare(ctx context.Context, o options, all []system, clients int) error {
	rounds, loads := make([][]result, len(all)), make([]*load, len(all))
	for i, s := range all {
		l, err := newLoad(ctx, s, clients)
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		defer l.close()
		loads[i] = l
		if err := warmUp(o, s, func() (rate, cpu float64, err error) {
			r, err := l.measure(ctx, s, o.slice)
			return r.rate, float64(r.cpu), err
		}); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	for round := range o.rounds {
		for turn := range all {
			i := (round + turn) % len(all)
			s := all[i]
			time.Sleep(o.rest)
			stop, err := profile(o.profile, fmt.Sprintf("%s-%d-%d", strings.ReplaceAll(s.name, " ", "-"), clients, round))
			if err != nil {
				return err
			}
			r, err := loads[i].measure(ctx, s, o.slice)
			if err = errors.Join(err, stop()); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			if o.verbose {
				fmt.Printf("%-22s %8d %12.0f %10v %10v %10v\n", s.name, clients, r.rate, rounded(r.p50), rounded(r.p99), rounded(r.max))
			}
			rounds[i] = append(rounds[i], r)
		}
	}
	for i, s := range all {
		m, rates := median(rounds[i])
		fmt.Printf("%-22s %8d %12.0f %10v %10v %10v  %-17s %9v  %-17s  %.0f\n", s.name, clients, m.rate, rounded(m.p50), rounded(m.p99), rounded(m.max),
			ratio(rounds[i], rounds[0], func(r result) float64 { return r.rate }), m.cpu.Round(time.Microsecond),
			ratio(rounds[i], rounds[0], func(r result) float64 { return float64(r.cpu) }), rates)
	}
	return nil
}

// ratio formats the median and range of the per-round ratios.
func ratio(rounds, to []result, of func(result) float64) string {
	var all []float64
	for i, r := range rounds {
		all = append(all, of(r)/of(to[i]))
	}
	slices.Sort(all)
	return fmt.Sprintf("%.2f (%.2f-%.2f)", all[len(all)/2], all[0], all[len(all)-1])
}

func rounded(d time.Duration) time.Duration { return d.Round(10 * time.Microsecond) }

// median returns the median of each figure except max, which is the overall maximum. It also returns
// the rates in round order.
func median(rs []result) (m result, rates []float64) {
	var p50, p99, cpu []time.Duration
	for _, r := range rs {
		rates, p50, p99, cpu, m.max = append(rates, r.rate), append(p50, r.p50), append(p99, r.p99), append(cpu, r.cpu), max(m.max, r.max)
	}
	slices.Sort(p50)
	slices.Sort(p99)
	slices.Sort(cpu)
	sorted := slices.Sorted(slices.Values(rates))
	m.rate, m.p50, m.p99 = sorted[len(sorted)/2], p50[len(p50)/2], p99[len(p99)/2]
	m.cpu = cpu[len(cpu)/2]
	return m, rates
}

// profile profiles this process until stop is called. It does nothing if dir is empty.
func profile(dir, name string) (stop func() error, err error) {
	if dir == "" {
		return func() error { return nil }, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	f, err := os.Create(filepath.Join(dir, name+".cpu"))
	if err != nil {
		return nil, err
	}
	runtime.SetBlockProfileRate(10_000) // block and mutex profiles are cumulative: use pprof -base
	runtime.SetMutexProfileFraction(10)
	if err := pprof.StartCPUProfile(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() error {
		pprof.StopCPUProfile()
		err := f.Close()
		for _, kind := range []string{"block", "mutex"} {
			p, e := os.Create(filepath.Join(dir, name+"."+kind))
			err = errors.Join(err, e)
			if e == nil {
				err = errors.Join(err, pprof.Lookup(kind).WriteTo(p, 0), p.Close())
			}
		}
		return err
	}, nil
}
