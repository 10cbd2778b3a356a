package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

const (
	recordBytes     = 1024
	recordsPerRound = 60
	roundEvery      = 250 * time.Millisecond
)

// steady writes numbered records while running lasts, and returns their count. It fails unless all
// are acknowledged and a group reads each of them in order.
func steady(ctx, running context.Context, brokers []string) (sent int64, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	context.AfterFunc(running, func() {
		if clock.Sleep(ctx, timeout) {
			cancel(errors.New("timed out waiting for the last records"))
		}
	})
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ConsumerGroup(steadyTopic), kgo.ConsumeTopics(steadyTopic))
	if err != nil {
		return 0, err
	}
	defer client.Close()
	var acknowledged atomic.Int64
	var read sequence
	go func() {
		for ctx.Err() == nil {
			client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				if err := read.add(r.Partition, int64(binary.BigEndian.Uint64(r.Value))); err != nil {
					cancel(err)
				}
			})
		}
	}()
	for ticks := time.Tick(roundEvery); running.Err() == nil && ctx.Err() == nil; <-ticks {
		for range recordsPerRound {
			r := &kgo.Record{Topic: steadyTopic, Partition: int32(sent % partitions), Value: make([]byte, recordBytes)}
			binary.BigEndian.PutUint64(r.Value, uint64(sent/partitions))
			sent++
			client.Produce(ctx, r, func(_ *kgo.Record, err error) {
				if err != nil {
					cancel(err)
				} else {
					acknowledged.Add(1)
				}
			})
		}
	}
	for ctx.Err() == nil && min(acknowledged.Load(), read.total.Load()) < sent {
		clock.Sleep(ctx, roundEvery)
	}
	if err = context.Cause(ctx); err != nil {
		err = fmt.Errorf("steady load: %d records sent, %d acknowledged, %d read: %w", sent, acknowledged.Load(), read.total.Load(), err)
		logf("%v", err)
	}
	return sent, err
}

// sequence checks that each partition's records are numbered from 0 without gaps.
type sequence struct {
	next  [partitions]int64
	total atomic.Int64 // distinct records
}

// add ignores repeats, which a consumer gets after it rejoins its group.
func (s *sequence) add(partition int32, n int64) error {
	switch want := s.next[partition]; {
	case n > want:
		return fmt.Errorf("records %d to %d of partition %d are missing", want, n-1, partition)
	case n == want:
		s.next[partition]++
		s.total.Add(1)
	}
	return nil
}
