// Command idle measures the binary size, the time from starting a three-node cluster to its first
// topic, and idle CPU and memory with and without topics. With -restart it also measures restarts.
// With -stored it instead measures the memory and recovery of nodes that hold records, beside Kafka 1.1.1.
// It reads /proc, so it needs Linux. Run `make bench-idle` on an otherwise idle machine.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

const (
	replicas   = 3
	startLimit = 30 * time.Second
)

var topics, partitions int

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "idle:", err)
		os.Exit(1)
	}
}

func run() (err error) {
	bin := flag.String("bin", "bin/barnabas", "the barnabas binary")
	base := flag.Int("port", 0, "first of 12 consecutive ports (default: any free ones)")
	settle := flag.Duration("settle", 15*time.Second, "pause before a measurement")
	length := flag.Duration("time", 60*time.Second, "length of a measurement")
	flag.IntVar(&topics, "topics", 1, "number of topics in the second measurement")
	flag.IntVar(&partitions, "partitions", 12, "partitions per topic")
	restart := flag.Bool("restart", false, "measure how long the cluster takes to start again with all partitions")
	console := flag.Bool("console", false, "measure again with each large page of the web console open")
	data := flag.Int64("data", 0, "MB of records to write before -restart")
	commits := flag.Int("commits", 0, "measure restarts while this many offsets are committed, -partitions of them per request")
	groups := flag.Int("groups", 32, "groups that commit concurrently")
	var stored storedRun
	flag.IntVar(&stored.megabytes, "stored", 0, "measure only memory and recovery, with this many MB of records on each node")
	flag.IntVar(&stored.recentMegabytes, "recent", 1, "with -stored: MB to write just before the kill")
	flag.IntVar(&stored.batchBytes, "batch", 4300, "with -stored: bytes per batch")
	segment := flag.Int("segment", 1<<30, "with -stored: log.segment.bytes")
	kafka := flag.Bool("kafka", true, "with -stored: also measure Kafka 1.1.1, which needs jmap")
	flag.Parse()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	if stored.megabytes > 0 {
		stored.settle, stored.length = *settle, *length
		settings := launch.Settings{"log.segment.bytes": fmt.Sprint(*segment)}
		return stored.compare(ctx, launch.Barnabas{Binary: *bin, FirstPort: *base, Settings: settings}, *kafka)
	}
	st, err := os.Stat(*bin)
	if err != nil {
		return err
	}
	fmt.Printf("%-34s %.1f MB\n", "size of the binary", float64(st.Size())/1e6)
	began := time.Now()
	c, err := launch.Start(ctx, launch.Barnabas{Binary: *bin, FirstPort: *base})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := create(ctx, c, 0); err != nil {
		return err
	}
	fmt.Printf("%-34s %v (goal 2s)\n", "start to the first topic", time.Since(began).Round(10*time.Millisecond))
	if err := remove(ctx, c); err != nil {
		return err
	}
	for _, with := range []string{"without topics", fmt.Sprintf("with %d partitions, RF %d", topics*partitions, replicas)} {
		if strings.HasPrefix(with, "with ") {
			for t := range topics {
				if err := create(ctx, c, t); err != nil {
					return err
				}
			}
			if err := awaitReplicas(ctx, c); err != nil {
				return err
			}
		}
		if *length > 0 {
			if err := idle(ctx, with, c.PIDs(), *settle, *length); err != nil {
				return err
			}
		}
	}
	if *console {
		if err := withConsole(ctx, c, *settle, *length); err != nil {
			return err
		}
	}
	if *commits > 0 {
		if err := commitRestarts(ctx, c, *commits, max(*groups, 1)); err != nil {
			return err
		}
	}
	if *restart {
		err = restarts(ctx, c, *data)
	}
	return err
}

// admin runs do with a temporary client, so that no connection is open during measurements.
func admin(c *launch.Cluster, do func(*kadm.Client) error) error {
	a, err := kadm.NewOptClient(kgo.SeedBrokers(c.Brokers...), kgo.RequestRetries(0))
	if err != nil {
		return err
	}
	defer a.Close()
	return do(a)
}

// create creates the topic, retrying until a broker accepts the request.
func create(ctx context.Context, c *launch.Cluster, topic int) error {
	for end := time.Now().Add(startLimit); ; {
		err := admin(c, func(a *kadm.Client) error {
			ctx, cancel := context.WithTimeout(ctx, startLimit)
			defer cancel()
			r, err := a.CreateTopic(ctx, int32(partitions), replicas, nil, name(topic))
			return errors.Join(err, r.Err)
		})
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || time.Now().After(end) {
			return fmt.Errorf("failed to create the topic within %v: %w", startLimit, err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func name(topic int) string { return fmt.Sprintf("idle-%d", topic) }

// awaitReplicas waits until all replicas have created their directories.
func awaitReplicas(ctx context.Context, c *launch.Cluster) error {
	return admin(c, func(a *kadm.Client) error {
		for ctx.Err() == nil {
			n := 0
			dirs, err := a.DescribeAllLogDirs(ctx, nil)
			if err != nil {
				return err
			}
			dirs.Each(func(d kadm.DescribedLogDir) { d.Topics.Each(func(kadm.DescribedLogDirPartition) { n++ }) })
			if n >= topics*partitions*replicas {
				return nil
			}
			time.Sleep(time.Second)
		}
		return ctx.Err()
	})
}

func remove(ctx context.Context, c *launch.Cluster) error {
	return admin(c, func(a *kadm.Client) error {
		r, err := a.DeleteTopic(ctx, name(0))
		return errors.Join(err, r.Err)
	})
}

// idle measures and prints the cluster's CPU and memory use.
func idle(ctx context.Context, with string, nodes []int, settle, length time.Duration) error {
	pause := func(d time.Duration) error {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(d):
			return nil
		}
	}
	if err := pause(settle); err != nil {
		return err
	}
	before, at, err := usedByAll(nodes)
	if err != nil {
		return err
	}
	if err := pause(length); err != nil {
		return err
	}
	after, end, err := usedByAll(nodes)
	if err != nil {
		return err
	}
	took := end.Sub(at)
	var total cpuUsage
	var each []string
	for i := range nodes {
		u := cpuUsage{after[i].cpu - before[i].cpu, after[i].runs - before[i].runs}
		total.cpu, total.runs = total.cpu+u.cpu, total.runs+u.runs
		each = append(each, fmt.Sprintf("%.2f", 100*u.cpu.Seconds()/took.Seconds()))
	}
	fmt.Printf("%-34s %.2f %% of a core (goal 2; nodes %s), threads scheduled %.0f times a second\n", "idle CPU "+with,
		100*total.cpu.Seconds()/took.Seconds(), strings.Join(each, " "), float64(total.runs)/took.Seconds())
	var sizes []string
	for _, pid := range nodes {
		size, err := measure.Resident([]int{pid})
		if err != nil {
			return err
		}
		sizes = append(sizes, fmt.Sprintf("%.1f", float64(size)/1e6))
	}
	fmt.Printf("%-34s %s MB a node, resident (goal 40)\n", "idle memory "+with, strings.Join(sizes, " "))
	return nil
}

// cpuUsage is a process's CPU time and the number of times its threads were scheduled.
type cpuUsage struct {
	cpu  time.Duration
	runs int64
}

func usedByAll(pids []int) (us []cpuUsage, at time.Time, err error) {
	for _, pid := range pids {
		u, err := usedBy(pid)
		if err != nil {
			return nil, at, err
		}
		us = append(us, u)
	}
	return us, time.Now(), nil
}

// usedBy sums over a process's threads. Go's threads do not exit, so readings are comparable.
func usedBy(pid int) (u cpuUsage, err error) {
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	if err != nil || len(files) == 0 {
		return u, fmt.Errorf("process %d is gone, or /proc has no schedstat: %w", pid, errors.Join(err, os.ErrNotExist))
	}
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			return u, err
		}
		var on, waited, runs int64
		if _, err := fmt.Sscan(string(b), &on, &waited, &runs); err != nil {
			return u, fmt.Errorf("%s: %w", f, err)
		}
		u.cpu, u.runs = u.cpu+time.Duration(on), u.runs+runs
	}
	return u, nil
}
