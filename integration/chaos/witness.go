package main

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// The min.insync.replicas of witnessTopic is the number of nodes. So each disk
// alone must hold every acknowledged record. Clients cannot check that, because a node repairs its
// replica from the others.
const witnessTopic = "witness"

// The witness fills its data with these markers, by which a disk can tell what a write is for.
const (
	smallMarker  = "<small record>"
	largeMarker  = "<large record>"
	commitMarker = "<offset commit>"
)

// Record sizes in bytes. A large record bypasses the commit journal, as those of no other workload do.
const (
	smallRecord = 500
	largeRecord = 800 << 10
)

// witness is the additional workload of a run on real disks.
type witness struct {
	client *kgo.Client
	sent   atomic.Int64

	mu    sync.Mutex
	acked []map[id.Offset][]string // keys by partition; an offset has several only if records were lost
}

// startWitness produces small records and commits offsets until stop is called.
func startWitness(t testing.TB, brokers []string, partitions int32) (w *witness, stop func()) {
	configs := map[string]*string{"min.insync.replicas": new(fmt.Sprint(len(brokers)))}
	if partitions > 1 { // so many frequent rolls would saturate a slow disk
		configs["segment.ms"], configs["segment.jitter.ms"] = new("300000"), new("280000")
	}
	harness.CreateTopic(t, brokers, witnessTopic, partitions, int16(len(brokers)), configs)
	w = &witness{client: harness.Client(t, brokers, kgo.DefaultProduceTopic(witnessTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for range partitions {
		w.acked = append(w.acked, map[id.Offset][]string{})
	}
	for partition := range partitions {
		interval := time.Second // enough to keep a partition active
		if partition == 0 {
			interval = 50 * time.Millisecond
		}
		running.Go(func() {
			for clock.Sleep(ctx, interval) {
				select {
				case <-w.produceTo(partition, smallMarker, smallRecord):
				case <-ctx.Done():
				}
			}
		})
	}
	running.Go(func() {
		for clock.Sleep(ctx, 500*time.Millisecond) {
			var offsets kadm.Offsets
			offsets.Add(kadm.Offset{Topic: witnessTopic, LeaderEpoch: -1, Metadata: fmt.Sprint(commitMarker, w.sent.Add(1), commitMarker)})
			// This only puts the marker into the metadata log. C7 and C12 check that log.
			_, _ = kadm.NewClient(w.client).CommitOffsets(ctx, witnessTopic, offsets)
		}
	})
	return w, func() { cancel(); running.Wait() }
}

// produce sends a record of about size bytes to partition 0, and returns a channel for the result.
func (w *witness) produce(marker string, size int) <-chan error { return w.produceTo(0, marker, size) }

func (w *witness) produceTo(partition int32, marker string, size int) <-chan error {
	key, result := fmt.Sprintf("<key %d>", w.sent.Add(1)), make(chan error, 1)
	sent := &kgo.Record{Partition: partition, Key: []byte(key), Value: bytes.Repeat([]byte(marker), size/len(marker))}
	w.client.Produce(context.Background(), sent, func(r *kgo.Record, err error) {
		if err == nil {
			w.mu.Lock()
			w.acked[partition][id.Offset(r.Offset)] = append(w.acked[partition][id.Offset(r.Offset)], key)
			w.mu.Unlock()
		}
		result <- err
	})
	return result
}

// checkReplicas (C18) requires every acknowledged record, intact and at its offset, in the replica
// directories of a stopped node.
func (w *witness) checkReplicas(dirOf func(partition int32) string) error {
	fsys := log.WithJournals(vfs.OS())
	for partition := range int32(len(w.acked)) {
		if err := w.checkReplica(fsys, partition, dirOf(partition)); err != nil {
			return err
		}
	}
	return nil
}

// checkReplica checks one partition. An offset that was acknowledged for two keys always counts as missing.
func (w *witness) checkReplica(fsys vfs.FS, partition int32, dir string) error {
	w.mu.Lock()
	missing := maps.Clone(w.acked[partition])
	w.mu.Unlock()
	acked := len(missing)
	if acked == 0 { // not even the directory has to be durable yet
		return nil
	}
	found, err := log.Inspect(fsys, dir, func(_ id.Offset, _ int64, b record.Batch) error {
		for offset := b.BaseOffset(); offset <= b.LastOffset(); offset++ {
			if keys := missing[offset]; len(keys) == 1 && bytes.Contains(b, []byte(keys[0])) {
				delete(missing, offset)
			}
		}
		return nil
	})
	switch {
	case err != nil:
		return fmt.Errorf("C18: %d acknowledged records cannot be read: %w", acked, err)
	case len(missing) > 0:
		return fmt.Errorf("C18: %s lacks %d of %d acknowledged records, from offset %d; corruption: %v",
			dir, len(missing), acked, slices.Min(slices.Collect(maps.Keys(missing))), found.Damaged)
	}
	return nil
}
