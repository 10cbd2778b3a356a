package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

// diskRate measures the bytes per second of synced 1 MiB appends to as many files as the workloads have replicas.
func diskRate(dir string, length time.Duration) (float64, error) {
	files := make([]*os.File, 6*nodes)
	for i := range files {
		f, err := os.CreateTemp(dir, "disk-")
		if err != nil {
			return 0, err
		}
		defer os.Remove(f.Name())
		defer f.Close()
		files[i] = f
	}
	block := randomBytes(1 << 20)
	syscall.Sync()
	start := time.Now()
	writes, err := measure.ClosedLoop(len(files), length, func(i int) error {
		_, err := files[i].Write(block)
		return errors.Join(err, files[i].Sync())
	})
	return float64(len(writes)*len(block)) / time.Since(start).Seconds(), err
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

// diskCost runs one long round and returns its row of the disk table. The only forced syncs are
// one before the round, which excludes earlier writes, and one after, which includes deferred ones.
func (b *bench) diskCost(ctx context.Context, s *side) (string, error) {
	read := func() (diskCounters, int64, error) {
		syscall.Sync()
		counters, err := readDiskCounters(b.dir)
		if err != nil {
			return counters, 0, err
		}
		stored, err := s.storedBytes(ctx, s.data.name)
		return counters, stored, err
	}
	before, storedBefore, err := read()
	if err != nil {
		return "", err
	}
	long := *b
	long.length, long.rate = b.diskTime, b.diskRate
	r, err := s.run(ctx, &long, s)
	if err != nil {
		return "", err
	}
	after, storedAfter, err := read()
	if err != nil {
		return "", err
	}
	nodeSeconds := nodes * (rampUp + b.diskTime).Seconds()
	return fmt.Sprintf("| %s | %s | %v | %.0f | %.2f | %.2f | %.0f | %.0f | %.1f |\n",
		s.name, s.Name, b.diskTime, r.rate, r.p50.Seconds()*1e3, r.p99.Seconds()*1e3,
		float64(after.writes-before.writes)/nodeSeconds, float64(after.flushes-before.flushes)/nodeSeconds,
		float64(after.bytes-before.bytes)/float64(storedAfter-storedBefore)), nil
}

// storedBytes returns the total log size of all replicas of a topic.
func (s system) storedBytes(ctx context.Context, name string) (total int64, err error) {
	err = s.admin(func(a *kadm.Client) error {
		brokers, err := a.DescribeAllLogDirs(ctx, nil)
		brokers.Each(func(dir kadm.DescribedLogDir) {
			err = errors.Join(err, dir.Err)
			for _, p := range dir.Topics[name] {
				total += p.Size
			}
		})
		return err
	})
	return total, err
}
