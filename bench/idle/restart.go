package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
)

// restarts prints the cluster's startup time after a clean shutdown and after SIGKILL.
func restarts(ctx context.Context, c *launch.Cluster, megabytes int64) error {
	began := time.Now()
	const size = 100_000
	err := fill(ctx, c, int((megabytes<<20)/size), size, 1<<20)
	if err != nil {
		return err
	}
	fmt.Printf("%-34s %d MB in %v\n", "written", megabytes, time.Since(began).Round(time.Second))
	for _, how := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		stop := c.Stop
		if how == syscall.SIGKILL {
			stop = c.Kill
			err := fill(ctx, c, topics*partitions, 100, 1<<20) // unmodified logs would recover faster
			if err != nil {
				return err
			}
		}
		began := time.Now()
		if err := stop(); err != nil {
			return err
		}
		stopped := time.Since(began)
		began = time.Now()
		if err := c.Restart(ctx); err != nil {
			return err
		}
		if err := awaitLeaders(ctx, c); err != nil {
			return err
		}
		fmt.Printf("%-34s %v until all partitions have leaders (shutdown took %v)\n",
			"start after "+how.String(), time.Since(began).Round(10*time.Millisecond), stopped.Round(10*time.Millisecond))
		if err := awaitInSync(ctx, c); err != nil {
			return err
		}
		fmt.Printf("%-34s %v until all replicas are in sync\n", "", time.Since(began).Round(10*time.Millisecond))
	}
	return nil
}

// fill spreads records of some size over all partitions.
func fill(ctx context.Context, c *launch.Cluster, records, size, batchBytes int) error {
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(int32(batchBytes)),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(2000))
	if err != nil {
		return err
	}
	defer producer.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	value := make([]byte, size)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	for n := range records {
		p := n % (topics * partitions)
		producer.Produce(ctx, &kgo.Record{Topic: name(p / partitions), Partition: int32(p % partitions), Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				cancel(err)
			}
		})
	}
	if err := producer.Flush(ctx); err != nil {
		return context.Cause(ctx)
	}
	return nil
}

// awaitLeaders waits until ListOffsets succeeds for every partition.
func awaitLeaders(ctx context.Context, c *launch.Cluster) error {
	return eventually(ctx, c, func(a *kadm.Client) (int, error) {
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
func awaitInSync(ctx context.Context, c *launch.Cluster) error {
	return eventually(ctx, c, func(a *kadm.Client) (int, error) {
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

func eventually(ctx context.Context, c *launch.Cluster, count func(*kadm.Client) (int, error)) error {
	const limit = 5 * time.Minute
	n, err := 0, error(nil)
	for end := time.Now().Add(limit); ctx.Err() == nil && time.Now().Before(end); {
		if admin(c, func(a *kadm.Client) error { n, err = count(a); return nil }) == nil && err == nil && n == topics*partitions {
			return nil
		}
		time.Sleep(50 * time.Millisecond)
	}
	return fmt.Errorf("%d of %d partitions after %v: %w", n, topics*partitions, limit, err)
}
