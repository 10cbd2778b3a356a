package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// restarts prints the cluster's startup time after a clean shutdown and after SIGKILL.
func restarts(ctx context.Context, dev *exec.Cmd, bin, dir string, port int, megabytes int64) (*exec.Cmd, error) {
	began := time.Now()
	const size = 100_000
	if err := fill(ctx, port, int((megabytes<<20)/size), size); err != nil {
		return dev, err
	}
	fmt.Printf("%-34s %d MB in %v\n", "written", megabytes, time.Since(began).Round(time.Second))
	for _, how := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		nodes, err := nodePIDs(dir)
		if err == nil && how == syscall.SIGKILL { // unmodified logs would recover faster
			err = fill(ctx, port, topics*partitions, 100)
		}
		if err != nil {
			return dev, err
		}
		began := time.Now()
		stop(dev, nodes, how)
		stopped := time.Since(began)
		began = time.Now()
		if dev, err = start(bin, dir, port); err != nil {
			return nil, err
		}
		if err := awaitLeaders(ctx, port); err != nil {
			return dev, err
		}
		fmt.Printf("%-34s %v until all partitions have leaders (shutdown took %v)\n", "start after "+how.String(), time.Since(began).Round(10*time.Millisecond), stopped.Round(10*time.Millisecond))
		if err := awaitInSync(ctx, port); err != nil {
			return dev, err
		}
		fmt.Printf("%-34s %v until all replicas are in sync\n", "", time.Since(began).Round(10*time.Millisecond))
	}
	return dev, nil
}

// stop signals the cluster and waits until it exits.
func stop(dev *exec.Cmd, nodes []int, how syscall.Signal) {
	_ = dev.Process.Signal(how)
	if how == syscall.SIGKILL { // dev is killed first, or it would restart the nodes
		for _, pid := range nodes {
			for syscall.Kill(pid, how) == nil {
				time.Sleep(time.Millisecond) // not a child process, so Wait is unavailable
			}
		}
	}
	_ = dev.Wait()
}

// fill spreads records of some size over all partitions.
func fill(ctx context.Context, port, records, size int) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(fmt.Sprintf("127.0.0.1:%d", port)), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(1<<20),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(2000))
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	value := make([]byte, size)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	for n := range records {
		p := n % (topics * partitions)
		c.Produce(ctx, &kgo.Record{Topic: name(p / partitions), Partition: int32(p % partitions), Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				cancel(err)
			}
		})
	}
	if err := c.Flush(ctx); err != nil {
		return context.Cause(ctx)
	}
	return nil
}

// awaitLeaders waits until ListOffsets succeeds for every partition.
func awaitLeaders(ctx context.Context, port int) error {
	return eventually(ctx, port, func(a *kadm.Client) (int, error) {
		n := 0
		ends, err := a.ListEndOffsets(ctx)
		ends.Each(func(o kadm.ListedOffset) {
			if o.Err == nil {
				n++
			}
		})
		return n, err
	})
}

// awaitInSync waits until every ISR is full.
func awaitInSync(ctx context.Context, port int) error {
	return eventually(ctx, port, func(a *kadm.Client) (int, error) {
		n := 0
		all, err := a.ListTopics(ctx)
		all.EachPartition(func(p kadm.PartitionDetail) {
			if p.Err == nil && len(p.ISR) == replicas {
				n++
			}
		})
		return n, err
	})
}

func eventually(ctx context.Context, port int, count func(*kadm.Client) (int, error)) error {
	const limit = 5 * time.Minute
	n, err := 0, error(nil)
	for end := time.Now().Add(limit); ctx.Err() == nil && time.Now().Before(end); {
		if admin(port, func(a *kadm.Client) error { n, err = count(a); return nil }) == nil && err == nil && n == topics*partitions {
			return nil
		}
		time.Sleep(50 * time.Millisecond)
	}
	return fmt.Errorf("%d of %d partitions after %v: %w", n, topics*partitions, limit, err)
}
