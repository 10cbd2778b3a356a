package main

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// Each transaction writes records to several partitions and commits one group offset.
const (
	transactionRecords    = 100
	transactionPartitions = 3

	retryPause = 20 * time.Millisecond // the Java client's backoff after CONCURRENT_TRANSACTIONS
)

// runTransactions runs concurrent producers for one round, which begins when all are initialized.
func runTransactions(ctx context.Context, b *bench, s *side) (result, error) {
	var took []time.Duration
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var running, ready sync.WaitGroup
	var mu sync.Mutex
	begin := make(chan struct{})
	for i := range s.producers {
		ready.Add(1)
		running.Go(func() {
			once := sync.OnceFunc(ready.Done)
			defer once()
			mine, err := transact(ctx, s.data, fmt.Sprintf("%s-%d", s.data.name, i), b.length, func() { once(); <-begin })
			if err != nil {
				cancel(err)
			}
			mu.Lock()
			defer mu.Unlock()
			took = append(took, mine...)
		})
	}
	ready.Wait()
	start := sync.OnceFunc(func() { close(begin) })
	defer start() // even if the round cannot be measured
	return s.timed(func() ([]time.Duration, error) {
		start()
		running.Wait()
		return took, context.Cause(ctx)
	})
}

// client returns a franz-go client that bootstraps from the topic's leaders.
func (t topic) client(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts, kgo.SeedBrokers(slices.Collect(maps.Keys(t.led))...), kgo.DialTLSConfig(t.tls))...)
}

// transact runs transactions back to back. The first is an unmeasured warm-up.
func transact(ctx context.Context, t topic, id string, length time.Duration, ready func()) (took []time.Duration, err error) {
	cl, err := t.client(kgo.TransactionalID(id), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.RetryBackoffFn(func(int) time.Duration { return retryPause }), kgo.RequestRetries(1000),
		kgo.MetadataMinAge(retryPause),     // before it sends a record again, this client asks for metadata
		kgo.MaxVersions(kversion.V4_0_0())) // later versions identify topics by ID
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	value := make([]byte, 100)
	var begun time.Time
	for begun.IsZero() || time.Since(begun) < length {
		at := time.Now()
		if err := cl.BeginTransaction(); err != nil {
			return nil, err
		}
		records := make([]*kgo.Record, transactionRecords)
		for i := range records {
			records[i] = &kgo.Record{Topic: t.name, Partition: int32(i % transactionPartitions), Value: value}
		}
		if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return nil, err
		}
		if err := commitOffset(ctx, cl, t.name, id, int64(len(took))); err != nil {
			return nil, err
		}
		if err := cl.EndTransaction(ctx, kgo.TryCommit); err != nil {
			return nil, err
		}
		if begun.IsZero() {
			ready()
			begun = time.Now()
			continue
		}
		took = append(took, time.Since(at))
	}
	return took, nil
}

// commitOffset puts an offset into the open transaction, as a consumer's position would be.
func commitOffset(ctx context.Context, cl *kgo.Client, topic, id string, offset int64) error {
	producer, epoch, err := cl.ProducerID(ctx)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch, req.Generation = id, id, producer, epoch, -1
	rt, rp := kmsg.NewTxnOffsetCommitRequestTopic(), kmsg.NewTxnOffsetCommitRequestTopicPartition()
	rp.Offset = offset
	rt.Topic, rt.Partitions = topic, append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// transaction stays open for the duration of a load.
type transaction struct {
	cl       *kgo.Client
	id       string
	producer int64
}

// begin opens a transaction on the partitions. load.end commits it.
func (l *load) begin(t topic, partitions []int32) (*transaction, error) {
	cl, err := t.client(kgo.MaxVersions(kversion.V3_4_0())) // later versions of AddPartitionsToTxn are for brokers only
	if err != nil {
		return nil, err
	}
	x := &transaction{cl: cl, id: fmt.Sprintf("%s-%d", t.name, rand.Uint64())}
	l.mu.Lock()
	l.open = append(l.open, x)
	l.mu.Unlock()
	init := kmsg.NewPtrInitProducerIDRequest()
	init.TransactionalID, init.TransactionTimeoutMillis, init.ProducerID, init.ProducerEpoch = &x.id, 60_000, -1, -1
	if err := x.retry(l.ctx, func(ctx context.Context) (int16, error) {
		resp, err := init.RequestWith(ctx, cl)
		if err != nil {
			return 0, err
		}
		x.producer = resp.ProducerID
		return resp.ErrorCode, nil
	}); err != nil {
		return nil, err
	}
	add := kmsg.NewPtrAddPartitionsToTxnRequest()
	add.TransactionalID, add.ProducerID = x.id, x.producer
	add.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: t.name, Partitions: partitions}}
	return x, x.retry(l.ctx, func(ctx context.Context) (int16, error) {
		resp, err := add.RequestWith(ctx, cl)
		if err != nil {
			return 0, err
		}
		return resp.Topics[0].Partitions[0].ErrorCode, nil
	})
}

// retry repeats a request while its error code is retriable.
func (x *transaction) retry(ctx context.Context, once func(context.Context) (int16, error)) error {
	for {
		code, err := once(ctx)
		if err != nil {
			return err
		}
		if err = kerr.ErrorForCode(code); err == nil || !kerr.IsRetriable(err) {
			return err
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (x *transaction) end() error {
	defer x.cl.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	req := kmsg.NewPtrEndTxnRequest()
	req.TransactionalID, req.ProducerID, req.Commit = x.id, x.producer, true
	return x.retry(ctx, func(ctx context.Context) (int16, error) {
		resp, err := req.RequestWith(ctx, x.cl)
		if err != nil {
			return 0, err
		}
		return resp.ErrorCode, nil
	})
}
