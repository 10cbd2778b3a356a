//go:build linux

// Command disks compares barnabas with Kafka 1.1.1 on three given disks, one for each broker.
// bench/DISKS.md gives the method. integration/timeddisks provides modelled disks:
//
//	go run ./integration/timeddisks go run ./bench/disks -loads 300x10,300x10+reader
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
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
)

type options struct {
	bin          string
	disks        []string
	loads        []load
	length, warm time.Duration
	verbose      bool
	crash        bool
}

func main() {
	debug.SetGCPercent(200) // the clients' own pauses count as latency
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run() (err error) {
	var o options
	flag.StringVar(&o.bin, "bin", "bin/barnabas", "the barnabas binary")
	disks := flag.String("disks", os.Getenv("DISKS"), "a directory on each of three disks, separated by commas")
	systems := flag.String("systems", "kafka,barnabas", "any of kafka, barnabas, unsynced (flush.on.ack=false) and paths of other binaries")
	loads := flag.String("loads", "300x10,300x10+reader,30x10,300x2+small,2000x2", "loads, separated by commas: "+loadSyntax)
	flag.DurationVar(&o.length, "time", time.Minute, "length of each load; a multiple of 30s includes whole periods of writeback")
	flag.DurationVar(&o.warm, "warm", 30*time.Second, "unmeasured time under the first load")
	flag.BoolVar(&o.verbose, "v", false, "print the highest latencies of every second, and the findings of cluster doctor")
	flag.BoolVar(&o.crash, "crash", false, "kill all brokers after each load, and time their restart")
	flag.Parse()
	o.disks = strings.Split(*disks, ",")
	if len(o.disks) != launch.Nodes {
		return errors.New("-disks needs three directories; make bench-disks provides modelled disks")
	}
	if o.length < time.Second || o.warm < time.Second {
		return errors.New("-time and -warm must be at least 1s")
	}
	for text := range strings.SplitSeq(*loads, ",") {
		l, err := parseLoad(text)
		if err != nil {
			return err
		}
		o.loads = append(o.loads, l)
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	synced, err := syncedWrite(o.disks[0])
	if err != nil {
		return err
	}
	fmt.Printf("A synced write takes %.1f ms. Writeback is forced every %v: %t.\n\n%s", ms(synced), writebackEvery, writebackIsDelayed(), tableHead)
	for name := range strings.SplitSeq(*systems, ",") {
		if err := o.measure(ctx, name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// system returns how to start the named system.
func (o options) system(name string, dirs []string) (launch.System, error) {
	bin, settings := o.bin, launch.Settings{}
	switch name {
	case "kafka":
		return launch.OldKafka{LogDirs: dirs}, nil
	case "barnabas":
	case "unsynced":
		settings["flush.on.ack"] = "false"
	default:
		bin = name
	}
	bin, err := filepath.Abs(bin)
	return launch.Barnabas{Binary: bin, Settings: settings, LogDirs: dirs}, err
}

// measure runs all loads on one system, which has the disks to itself.
func (o options) measure(ctx context.Context, name string) (err error) {
	var dirs []string
	for _, disk := range o.disks {
		dir, err := os.MkdirTemp(disk, "bench-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		dirs = append(dirs, dir)
	}
	system, err := o.system(name, dirs)
	if err != nil {
		return err
	}
	c, err := launch.Start(ctx, system)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	warm := o.warm
	for _, l := range o.loads {
		r := &round{load: l, cluster: c, dirs: dirs, from: warm, to: warm + o.length}
		if err := r.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
		if r.print(filepath.Base(name)); o.verbose {
			r.explain(ctx, o.bin)
		}
		if !o.crash {
			warm = rampUp
			continue
		}
		err = r.crashAndRestart(ctx)
		if err != nil {
			return fmt.Errorf("restart after %s: %w", l.name, err)
		}
	}
	return nil
}
