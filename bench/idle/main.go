// Command idle measures the binary size, the time from starting a three-node cluster to its first
// topic, and idle CPU and memory with and without topics. With -restart it also measures restarts.
// It reads /proc, so it needs Linux. Run `make bench-idle` on an otherwise idle machine.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/bench/usage"
	"github.com/barnabas-mq/barnabas/cli/devcluster"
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

func run() error {
	bin := flag.String("bin", "bin/barnabas", "the barnabas binary")
	base := flag.Int("port", 23200, "first of 40 free ports")
	settle := flag.Duration("settle", 15*time.Second, "pause before a measurement")
	length := flag.Duration("time", 60*time.Second, "length of a measurement")
	flag.IntVar(&topics, "topics", 1, "number of topics in the second measurement")
	flag.IntVar(&partitions, "partitions", 12, "partitions per topic")
	restart := flag.Bool("restart", false, "measure how long the cluster takes to start again with all partitions")
	console := flag.Bool("console", false, "measure again with each large page of the web console open")
	data := flag.Int64("data", 0, "MB of records to write before -restart")
	commits := flag.Int("commits", 0, "measure restarts while this many offsets are committed, -partitions of them per request")
	groups := flag.Int("groups", 32, "groups that commit concurrently")
	flag.Parse()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	st, err := os.Stat(*bin)
	if err != nil {
		return err
	}
	fmt.Printf("%-34s %.1f MB\n", "size of the binary", float64(st.Size())/1e6)
	dir, err := os.MkdirTemp("", "idle-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	began := time.Now()
	dev, err := start(*bin, dir, *base)
	if err != nil {
		return err
	}
	defer func() {
		if dev != nil {
			_ = dev.Process.Signal(syscall.SIGTERM)
			_ = dev.Wait()
		}
	}()
	if err := create(ctx, *base, 0); err != nil {
		return err
	}
	fmt.Printf("%-34s %v (goal 2s)\n", "start to the first topic", time.Since(began).Round(10*time.Millisecond))
	nodes, err := nodePIDs(dir) // waits until all nodes are ready
	if err != nil {
		return err
	}
	if err := remove(ctx, *base); err != nil {
		return err
	}
	for _, with := range []string{"without topics", fmt.Sprintf("with %d partitions, RF %d", topics*partitions, replicas)} {
		if strings.HasPrefix(with, "with ") {
			for t := range topics {
				if err := create(ctx, *base, t); err != nil {
					return err
				}
			}
			if err := awaitReplicas(ctx, *base); err != nil {
				return err
			}
		}
		if *length > 0 {
			if err := idle(ctx, with, dev.Process.Pid, nodes, *settle, *length); err != nil {
				return err
			}
		}
	}
	if *console {
		if err := withConsole(ctx, *base, dev.Process.Pid, nodes, *settle, *length); err != nil {
			return err
		}
	}
	if *commits > 0 {
		if dev, err = commitRestarts(ctx, dev, *bin, dir, *base, *commits, max(*groups, 1)); err != nil {
			return err
		}
	}
	if *restart {
		dev, err = restarts(ctx, dev, *bin, dir, *base, *data)
	}
	return err
}

func start(bin, dir string, port int) (*exec.Cmd, error) {
	args := []string{"dev", "--nodes", "3", "--no-object-store", "--dir", filepath.Join(dir, "cluster")}
	for i, flag := range []string{"--kafka-port", "--zk-port", "--admin-port", "--cluster-port"} {
		args = append(args, flag, strconv.Itoa(port+10*i)) // dev fails if a port is in use
	}
	dev := exec.Command(bin, args...)
	dev.Stdout, dev.Stderr = io.Discard, os.Stderr
	return dev, dev.Start()
}

func seeds(port int) kgo.Opt {
	var all []string
	for n := range 3 {
		all = append(all, "127.0.0.1:"+strconv.Itoa(port+n))
	}
	return kgo.SeedBrokers(all...)
}

// admin runs do with a temporary client, so that no connection is open during measurements.
func admin(port int, do func(*kadm.Client) error) error {
	c, err := kgo.NewClient(seeds(port), kgo.RequestRetries(0))
	if err != nil {
		return err
	}
	defer c.Close()
	return do(kadm.NewClient(c))
}

// create creates the topic, retrying until a broker accepts the request.
func create(ctx context.Context, port, topic int) error {
	for end := time.Now().Add(startLimit); ; {
		err := admin(port, func(a *kadm.Client) error {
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
		time.Sleep(10 * time.Millisecond) // the ports are not open yet
	}
}

func name(topic int) string { return fmt.Sprintf("idle-%d", topic) }

// awaitReplicas waits until all replicas have created their directories.
func awaitReplicas(ctx context.Context, port int) error {
	return admin(port, func(a *kadm.Client) error {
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

func remove(ctx context.Context, port int) error {
	return admin(port, func(a *kadm.Client) error {
		r, err := a.DeleteTopic(ctx, name(0))
		return errors.Join(err, r.Err)
	})
}

// nodePIDs waits until dev's cluster file lists running processes. After a restart the file is
// stale at first.
func nodePIDs(dir string) (pids []int, err error) {
	for end := time.Now().Add(startLimit); ; time.Sleep(10 * time.Millisecond) {
		c, err := devcluster.Read(filepath.Join(dir, "cluster"))
		pids = pids[:0]
		for _, n := range c.Nodes {
			if err = syscall.Kill(n.PID, 0); err != nil {
				break
			}
			pids = append(pids, n.PID)
		}
		if err == nil || time.Now().After(end) {
			return pids, err
		}
	}
}

// idle measures and prints the cluster's CPU and memory use.
func idle(ctx context.Context, with string, dev int, nodes []int, settle, length time.Duration) error {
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
	all := append([]int{dev}, nodes...)
	before, at, err := usedByAll(all)
	if err != nil {
		return err
	}
	if err := pause(length); err != nil {
		return err
	}
	after, end, err := usedByAll(all)
	if err != nil {
		return err
	}
	took := end.Sub(at)
	var total cpuUsage
	var each []string
	for i := range all {
		u := cpuUsage{after[i].cpu - before[i].cpu, after[i].runs - before[i].runs}
		total.cpu, total.runs = total.cpu+u.cpu, total.runs+u.runs
		each = append(each, fmt.Sprintf("%.2f", 100*u.cpu.Seconds()/took.Seconds()))
	}
	fmt.Printf("%-34s %.2f %% of a core (goal 2; dev %s, nodes %s), threads scheduled %.0f times a second\n", "idle CPU "+with,
		100*total.cpu.Seconds()/took.Seconds(), each[0], strings.Join(each[1:], " "), float64(total.runs)/took.Seconds())
	var sizes []string
	for _, pid := range nodes {
		size, err := usage.Resident([]int{pid})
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
