//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
	"github.com/barnabas-mq/barnabas/bench/rig/measure"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

const (
	// rampUp is the unmeasured start of a round on a system that is warm.
	rampUp = 5 * time.Second
	// maxLag is how long after the end of a round its last record may arrive.
	maxLag = 5 * time.Second
	// setupLimit allows for the creation of thousands of partitions on a spinning disk.
	setupLimit = 10 * time.Minute
)

// round is one load on one system. Each result is written by one client.
type round struct {
	load
	cluster  *launch.Cluster
	dirs     []string
	start    time.Time
	from, to time.Duration // the measured part, since start

	delivery, sends, commits samples
	arrived, readOld         int // records, in the measured part
	busy, cpu                time.Duration
}

func (r *round) measures(at time.Duration) bool { return at >= r.from && at < r.to }

func (r *round) expected() int { return int((r.to - r.from) * time.Duration(r.rate) / time.Second) }

func (r *round) client(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts, kgo.SeedBrokers(r.cluster.Brokers...), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.DisableIdempotentWrite(), kgo.UnknownTopicRetries(-1), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
}

func (r *round) run(parent context.Context) error {
	serial, err := r.client(kgo.ProducerLinger(0))
	if err != nil {
		return err
	}
	defer serial.Close()
	ends, err := r.prepare(parent, serial)
	if err != nil {
		return err
	}
	r.start = time.Now()
	running, end := context.WithTimeout(parent, r.to+maxLag)
	defer end()
	clients, ctx := errgroup.WithContext(running)
	for _, client := range []func(context.Context) error{r.produce, r.readOldData, r.meter, r.forceWriteback,
		func(ctx context.Context) error { return r.repeat(ctx, &r.sends, serial, sendOne) },
		func(ctx context.Context) error { return r.repeat(ctx, &r.commits, serial, commitOne) },
		func(ctx context.Context) error { return r.consume(ctx, ends, end) },
	} {
		clients.Go(func() error {
			if err := client(ctx); running.Err() == nil {
				return err
			}
			return nil
		})
	}
	return errors.Join(clients.Wait(), parent.Err())
}

// prepare creates the topics, and returns where the load's topic ends.
func (r *round) prepare(ctx context.Context, c *kgo.Client) (kadm.ListedOffsets, error) {
	ctx, cancel := context.WithTimeout(ctx, setupLimit)
	defer cancel()
	if _, err := createTopic(ctx, c, serialTopic, launch.Nodes); err != nil {
		return nil, err
	}
	if err := retry(ctx, func() error { return commitOne(ctx, c, 0) }); err != nil { // Kafka creates its offsets topic
		return nil, err
	}
	if err := r.writeOldData(ctx, c); err != nil {
		return nil, err
	}
	ends, err := createTopic(ctx, c, r.topic(), r.partitions)
	return ends, errors.Join(err, writeBack(r.dirs))
}

// createTopic returns the end offsets, once every partition has a leader that serves.
func createTopic(ctx context.Context, c *kgo.Client, name string, partitions int32) (ends kadm.ListedOffsets, err error) {
	admin := kadm.NewClient(c)
	err = retry(ctx, func() (err error) {
		if _, err = admin.CreateTopic(ctx, partitions, launch.Nodes, nil, name); err == nil || errors.Is(err, kerr.TopicAlreadyExists) {
			ends, err = admin.ListEndOffsets(ctx, name)
		}
		if err == nil && len(ends[name]) < int(partitions) {
			return fmt.Errorf("%s has %d of %d partitions", name, len(ends[name]), partitions)
		}
		return errors.Join(err, ends.Error())
	})
	return ends, err
}

func retry(ctx context.Context, attempt func() error) error {
	for {
		if err := attempt(); err == nil || !clock.Sleep(ctx, 500*time.Millisecond) {
			return err
		}
	}
}

// meter records the use of the first disk and the brokers' CPU time.
func (r *round) meter(ctx context.Context) error {
	for _, at := range []time.Duration{r.from, r.to} {
		clock.Sleep(ctx, at-time.Since(r.start))
		busy, diskErr := busyTime(r.dirs[0])
		cpu, err := measure.CPU(r.cluster.PIDs())
		if err = errors.Join(diskErr, err); err != nil {
			return err
		}
		r.busy, r.cpu = busy-r.busy, cpu-r.cpu
	}
	return nil
}

// forceWriteback stands in for the kernel on a machine that delays writeback. The last one begins
// early enough to be measured.
func (r *round) forceWriteback(ctx context.Context) (err error) {
	for at := (r.from + writebackEvery*2/3) % writebackEvery; err == nil && writebackIsDelayed(); at += writebackEvery {
		if !clock.Sleep(ctx, at-time.Since(r.start)) {
			break
		}
		err = writeBack(r.dirs)
	}
	return err
}
