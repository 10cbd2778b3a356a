package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	bulkPartitions = 6
	minBulkMiB     = 96 // so that segments hold at least 2 MiB
)

// bulk is a large topic beside the load. It begins with one replica, and has each key twice.
type bulk struct {
	*system
	topic   string
	records int
}

// job is background work on a bulk topic. run returns when the work is complete.
type job struct {
	name string
	run  func(bulk, context.Context) error
}

// jobs run in this order on one topic. Compaction would wait for a backup if it came first.
var jobs = []job{
	{name: "backfill", run: bulk.backfill},
	{name: "replica rebuild", run: bulk.rebuild},
	{name: "backup", run: bulk.backup},
	{name: "compaction", run: bulk.compact},
}

const undisturbed = "none"

// background measures the latency of barnabas during each job, relative to that without one.
func (b *bench) background(ctx context.Context) (string, error) {
	if err := b.stopKafka(); err != nil {
		return "", err
	}
	t := newTable(fmt.Sprintf("Background work on %d MiB, %d rounds", b.bulkMiB, b.rounds),
		"System", "Work", "Mean duration s", "p50 ms", "p99 ms", "Ratio to none", "Disk probe p99 ms")
	for _, s := range b.systems {
		byJob := map[string][]result{}
		for range b.rounds {
			if err := b.backgroundRound(ctx, s, byJob); err != nil {
				return "", err
			}
		}
		for _, j := range append([]job{{name: undisturbed}}, jobs...) {
			if all := byJob[j.name]; all != nil {
				r := pooled(all)
				t.row("%s | %s | %.1f | %.1f | %.1f | %s | %.1f", s.name, j.name, r.length.Seconds()/float64(len(all)),
					latency(50)(r), latency(99)(r), ratio(all, byJob[undisturbed], latency(99)), r.disk.sorted().ms(99))
			}
		}
	}
	return t.String(), nil
}

func (b *bench) backgroundRound(ctx context.Context, s *system, byJob map[string][]result) error {
	measure := func(name string, during func(context.Context) error) error {
		r, err := b.round(ctx, s, load{name: name, rate: b.rate, during: during})
		byJob[name] = append(byJob[name], r)
		return err
	}
	k := bulk{system: s, topic: fmt.Sprint("bulk", time.Now().UnixNano()), records: b.bulkMiB << 20 / recordSize}
	config := map[string]*string{"segment.bytes": new(strconv.Itoa(b.bulkMiB << 20 / bulkPartitions / 8)), "min.insync.replicas": new("1")}
	if err := s.createTopic(ctx, k.topic, bulkPartitions, 1, config); err != nil {
		return err
	}
	if err := s.fill(ctx, k.topic, k.records, 2); err != nil {
		return err
	}
	if err := measure(undisturbed, lasting(b.step)); err != nil {
		return err
	}
	for _, j := range jobs {
		if err := evict(b.dir, k.topic); err != nil {
			return err
		}
		if err := measure(j.name, func(ctx context.Context) error { return j.run(k, ctx) }); err != nil {
			return err
		}
	}
	_, err := s.admin.DeleteTopic(ctx, k.topic)
	return err
}

// backfill reads the whole topic as fast as one consumer can.
func (k bulk) backfill(ctx context.Context) error {
	c, err := k.client(kgo.ConsumeTopics(k.topic))
	if err != nil {
		return err
	}
	defer c.Close()
	for left := k.records; left > 0 && err == nil; {
		fetches := c.PollFetches(ctx)
		left, err = left-fetches.NumRecords(), fetches.Err()
	}
	return err
}

// rebuild gives each partition a second replica, without a throttle.
func (k bulk) rebuild(ctx context.Context) error {
	m, err := k.admin.Metadata(ctx, k.topic)
	if err != nil {
		return err
	}
	brokers := m.Brokers.NodeIDs()
	var moves kadm.AlterPartitionAssignmentsReq
	m.Topics.EachPartition(func(p kadm.PartitionDetail) {
		next := brokers[(slices.Index(brokers, p.Leader)+1)%len(brokers)]
		moves.Assign(k.topic, p.Partition, []int32{p.Leader, next})
	})
	moved, err := k.admin.AlterPartitionAssignments(ctx, moves)
	if err = errors.Join(err, moved.Error()); err != nil {
		return err
	}
	return await(ctx, "the new replicas", func() (bool, error) {
		m, err := k.admin.Metadata(ctx, k.topic)
		inSync := 0
		m.Topics.EachPartition(func(p kadm.PartitionDetail) { inSync += len(p.ISR) })
		return inSync == 2*bulkPartitions, err
	})
}

// backup uploads all topics to the object store.
func (k bulk) backup(ctx context.Context) error {
	if out, err := exec.CommandContext(ctx, k.bin, "backup", "create", "--admin", strings.Join(k.Admin, ",")).CombinedOutput(); err != nil {
		return fmt.Errorf("backup create: %w: %s", err, out)
	}
	return nil
}

// compact turns compaction on. It halves all segments but the active one, which is at most an eighth.
func (k bulk) compact(ctx context.Context) error {
	if err := k.configure(ctx, k.topic, "cleanup.policy", "compact"); err != nil {
		return err
	}
	var partitions kadm.TopicsSet
	for p := range int32(bulkPartitions) {
		partitions.Add(k.topic, p)
	}
	compacted := int64(k.records) * recordSize / bulkPartitions * 6 / 10
	return await(ctx, "the compaction", func() (bool, error) {
		dirs, err := k.admin.DescribeAllLogDirs(ctx, partitions)
		var largest int64
		dirs.Each(func(d kadm.DescribedLogDir) {
			d.Topics.Each(func(p kadm.DescribedLogDirPartition) { largest = max(largest, p.Size) })
		})
		return largest > 0 && largest < compacted, err
	})
}
