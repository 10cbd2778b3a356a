package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
	"github.com/barnabas-mq/barnabas/bench/rig/measure"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// storedRun measures what stored records cost a node while it is idle and when it restarts.
type storedRun struct {
	megabytes, recentMegabytes int
	batchBytes                 int
	settle, length             time.Duration
}

// compare runs the measurement on barnabas, and optionally on Kafka 1.1.1 with the same settings.
func (r storedRun) compare(ctx context.Context, b launch.Barnabas, kafka bool) error {
	if r.batchBytes < 512 || r.batchBytes > 1_000_000 {
		return fmt.Errorf("-batch is %d, must be between 512 and 1000000", r.batchBytes)
	}
	err := r.measure(ctx, "barnabas", b)
	if err != nil || !kafka {
		return err
	}
	return r.measure(ctx, "Kafka 1.1.1", launch.OldKafka{Settings: b.Settings})
}

func (r storedRun) measure(ctx context.Context, title string, system launch.System) (err error) {
	c, err := launch.Start(ctx, system)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	for t := range topics {
		err := create(ctx, c, t)
		if err != nil {
			return err
		}
	}
	write := func(megabytes int) error {
		records := max(megabytes*1e6/r.batchBytes, topics*partitions)
		const headers = 100
		return fill(ctx, c, records, r.batchBytes-headers, r.batchBytes)
	}
	timedStop := func() error {
		began := time.Now()
		err := c.Stop()
		fmt.Printf("%-34s %.1f s\n", "clean stop", time.Since(began).Seconds())
		return err
	}
	fmt.Printf("%s, mean of %d nodes with %d replicas each\n", title, launch.Nodes, topics*partitions)
	for _, step := range []func() error{
		func() error { return write(0) },
		func() error { return r.printIdle(ctx, c, "empty") },
		func() error { return write(r.megabytes) },
		func() error { return r.printIdle(ctx, c, fmt.Sprintf("with %d MB", r.megabytes)) },
		func() error { return write(r.recentMegabytes) },
		func() error { return printRestart(ctx, c, "kill", c.Kill) },
		func() error { return printRestart(ctx, c, "second kill", c.Kill) },
		func() error { return printRestart(ctx, c, "clean stop", timedStop) },
	} {
		err := step()
		if err != nil {
			return fmt.Errorf("%s: %w", title, err)
		}
	}
	return nil
}

func perNode(total int64) float64 { return float64(total) / launch.Nodes }

func (r storedRun) printIdle(ctx context.Context, c *launch.Cluster, state string) error {
	clock.Sleep(ctx, r.settle)
	before, errBefore := measure.CPU(c.PIDs())
	began := time.Now()
	clock.Sleep(ctx, r.length)
	after, errAfter := measure.CPU(c.PIDs())
	cores := perNode(int64(after-before)) / float64(time.Since(began))
	heap, errHeap := liveHeap(ctx, c)
	files, errFiles := measure.OpenFiles(c.PIDs())
	err := errors.Join(errBefore, errAfter, errHeap, errFiles)
	if err != nil {
		return err
	}
	fmt.Printf("%-34s %.1f MB of live heap, %.0f open files, %.1f %% of a core\n", "idle "+state, perNode(heap)/1e6, perNode(files), 100*cores)
	return nil
}

// printRestart measures a start until every partition has a leader.
func printRestart(ctx context.Context, c *launch.Cluster, how string, stop func() error) error {
	err := stop()
	if err != nil {
		return err
	}
	stopped := time.Now()
	err = c.Restart(ctx)
	if err == nil {
		err = awaitLeaders(ctx, c)
	}
	if err != nil {
		return err
	}
	read, errRead := measure.BytesRead(c.PIDs())
	cpu, errCPU := measure.CPU(c.PIDs())
	err = errors.Join(errRead, errCPU)
	if err != nil {
		return err
	}
	fmt.Printf("%-34s %.1f MB read, %.2f s of CPU, %.1f s\n", "start after a "+how,
		perNode(read)/1e6, cpu.Seconds()/launch.Nodes, time.Since(stopped).Seconds())
	return awaitInSync(ctx, c)
}

// heapTotal matches a heap profile of Go in text form, and the last line of jmap's histogram.
var heapTotal = regexp.MustCompile(`(?m)^(?:# HeapAlloc =|Total +\d+) +(\d+)$`)

// liveHeap returns the bytes that all nodes keep after a garbage collection.
func liveHeap(ctx context.Context, c *launch.Cluster) (total int64, err error) {
	for i, pid := range c.PIDs() {
		var report []byte
		if c.Admin == nil {
			report, err = exec.CommandContext(ctx, "jmap", "-histo:live", strconv.Itoa(pid)).Output()
		} else {
			for range 3 { // pools and cleanups outlast one collection
				report, err = heapProfile(ctx, c.Admin[i])
			}
		}
		match := heapTotal.FindSubmatch(report)
		if match == nil {
			return 0, errors.Join(fmt.Errorf("node %d did not report its heap: %.100q", i+1, report), err)
		}
		bytes, _ := strconv.ParseInt(string(match[1]), 10, 64) // only digits match
		total += bytes
	}
	return total, nil
}

func heapProfile(ctx context.Context, admin string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+admin+"/debug/pprof/heap?gc=1&debug=1", nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	return io.ReadAll(response.Body)
}
