package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
)

const (
	topic      = "distance"
	recordSize = 256
	retryPause = 20 * time.Millisecond // the Java client's backoff after CONCURRENT_TRANSACTIONS
)

// kafkaClient has its own partition and group.
type kafkaClient struct {
	*kgo.Client
	partition int32
	group     string
	committed int64 // the group's offset; 0 before the first commit
}

// kafkaLoad returns the open function of an operation. Each option is given the client's number.
func kafkaLoad(do func(context.Context, *kafkaClient) error, extra ...func(int) kgo.Opt) func(context.Context, *launch.Cluster) (load, error) {
	return func(_ context.Context, cluster *launch.Cluster) (load, error) {
		var all []*kafkaClient
		l := load{
			do: func(ctx context.Context, client int) error { return do(ctx, all[client]) },
			close: func() {
				for _, c := range all {
					c.Close()
				}
			},
		}
		for i := range clients {
			opts := []kgo.Opt{
				kgo.SeedBrokers(cluster.Brokers...), kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerLinger(0),
				kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
				kgo.RetryBackoffFn(func(int) time.Duration { return retryPause }), kgo.MetadataMinAge(retryPause),
				kgo.RequestRetries(1000), // Kafka creates its internal topics on first use
			}
			for _, option := range extra {
				opts = append(opts, option(i))
			}
			c, err := kgo.NewClient(opts...)
			if err != nil {
				l.close()
				return load{}, err
			}
			all = append(all, &kafkaClient{Client: c, partition: int32(i), group: rand.Text()})
		}
		return l, nil
	}
}

func transactionalID(client int) kgo.Opt { return kgo.TransactionalID(fmt.Sprint("distance-", client)) }

func produce(ctx context.Context, c *kafkaClient) error {
	return c.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: c.partition, Value: make([]byte, recordSize)}).FirstErr()
}

func transact(ctx context.Context, c *kafkaClient) error {
	if err := c.BeginTransaction(); err != nil {
		return err
	}
	if err := produce(ctx, c); err != nil {
		return err
	}
	return c.EndTransaction(ctx, kgo.TryCommit)
}

func commitOffset(ctx context.Context, c *kafkaClient) error {
	c.committed++
	var offsets kadm.Offsets
	offsets.AddOffset(topic, c.partition, c.committed, -1)
	return kadm.NewClient(c.Client).CommitAllOffsets(ctx, c.group, offsets)
}

// fetchOffset reads the group's offset, which a client's first call commits.
func fetchOffset(ctx context.Context, c *kafkaClient) error {
	if c.committed == 0 {
		if err := commitOffset(ctx, c); err != nil {
			return err
		}
	}
	offsets, err := kadm.NewClient(c.Client).FetchOffsets(ctx, c.group)
	if err != nil {
		return err
	}
	got, _ := offsets.Lookup(topic, c.partition)
	if got.Err == nil && got.At != c.committed {
		return fmt.Errorf("fetched offset %d, want %d", got.At, c.committed)
	}
	return got.Err
}
