package main

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

// franzProducer returns an idempotent franz-go producer without compression, once the topic has accepted a record.
func franzProducer(ctx context.Context, s *side, opts ...kgo.Opt) (*kgo.Client, error) {
	c, err := s.data.client(append(opts, kgo.DefaultProduceTopic(s.data.name), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	if err != nil {
		return nil, err
	}
	if err := c.ProduceSync(ctx, &kgo.Record{}).FirstErr(); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// franzProduce writes as fast as possible in batches of up to 1 MiB, with the Java client's 32 MiB of buffer.
func franzProduce(ctx context.Context, b *bench, s *side) (result, error) {
	c, err := franzProducer(ctx, s, kgo.ProducerBatchMaxBytes(1<<20), kgo.ProducerLinger(5*time.Millisecond), kgo.MaxBufferedRecords(32<<20/s.size))
	if err != nil {
		return result{}, err
	}
	defer c.Close()
	work, value := newLoad(ctx), randomBytes(s.size)
	acked := work.acked // allocates once
	work.client(func() error {
		for n := uint64(0); work.ctx.Err() == nil; n++ {
			r := &kgo.Record{Value: value}
			if s.keyed {
				r.Key = binary.BigEndian.AppendUint64(nil, n)
			}
			c.Produce(ctx, r, acked)
		}
		return c.Flush(ctx)
	})
	if s.keyed {
		// With many partitions one response acknowledges a large part of the buffer, which is too
		// coarse to sample. Count everything up to the end of the flush instead.
		return s.metered(func() (int64, error) {
			time.Sleep(b.length)
			err := work.end()
			return work.records.Load(), err
		})
	}
	return s.sample(work, b.length)
}

// acked is a produce callback that counts the record or fails the load.
func (l *load) acked(_ *kgo.Record, err error) {
	if err != nil {
		l.cancel(err)
	} else {
		l.records.Add(1)
	}
}

// franzLatency keeps one record in flight.
func franzLatency(ctx context.Context, b *bench, s *side) (result, error) {
	c, err := franzProducer(ctx, s, kgo.ProducerLinger(0))
	if err != nil {
		return result{}, err
	}
	defer c.Close()
	value := randomBytes(s.size)
	return s.timed(func() ([]time.Duration, error) {
		return measure.ClosedLoop(1, b.length, func(int) error { return c.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr() })
	})
}

// sendSmallRequests keeps one record in flight to each node. A JVM optimizes a method only after
// thousands of calls, which a warm-up with large batches would take many minutes to make.
func sendSmallRequests(ctx context.Context, s system, limit time.Duration) error {
	t, err := s.topic(ctx, uniqueName(), nodes)
	if err != nil {
		return err
	}
	c, err := franzProducer(ctx, &side{data: t}, kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	value := randomBytes(1024)
	err = measure.AwaitJIT(s.PIDs(), limit, func() error {
		_, err := measure.ClosedLoop(nodes, 5*time.Second, func(partition int) error {
			return c.ProduceSync(ctx, &kgo.Record{Partition: int32(partition), Value: value}).FirstErr()
		})
		return err
	})
	c.Close()
	return errors.Join(err, s.drop(ctx, t.name))
}

// franzConsume reads the topic from start to end with one consumer at a time.
func franzConsume(ctx context.Context, b *bench, s *side) (result, error) {
	total, err := s.count(ctx, s.data.name)
	if err != nil {
		return result{}, err
	}
	return s.metered(func() (int64, error) {
		passes, err := measure.ClosedLoop(1, b.length, func(int) error {
			c, err := s.data.client(kgo.ConsumeTopics(s.data.name))
			if err != nil {
				return err
			}
			defer c.Close()
			for left := total; left > 0 && err == nil; {
				fetches := c.PollFetches(ctx)
				left, err = left-int64(fetches.NumRecords()), fetches.Err()
			}
			return err
		})
		return total * int64(len(passes)), err
	})
}
