package backup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// workload runs producers, transactions and groups against a cluster, and records their history.
type workload struct {
	c       *cluster
	pace    time.Duration // the pause between the requests of each client
	ctx     context.Context
	cancel  context.CancelFunc
	clients sync.WaitGroup

	mu      sync.Mutex
	history history
}

// startWorkload creates the topics and starts the clients. The settings apply to payments.
func startWorkload(c *cluster, pace time.Duration, settings ...string) *workload {
	c.createTopic(orders)
	c.createTopic(copies)
	c.createTopic(payments, settings...)
	c.createTopic(balances, "cleanup.policy=compact", "segment.bytes=4096", "min.cleanable.dirty.ratio=0.01", "delete.retention.ms=1000")
	w := &workload{c: c, pace: pace, history: history{received: map[string]offsets{}}}
	w.ctx, w.cancel = context.WithCancel(c.t.Context())
	c.t.Cleanup(w.clients.Wait)

	w.repeat(w.placeOrders)
	seed := testtool.Seed(c.t)
	// The slow producer's transactions are nearly always open, with committed ones behind them.
	for i, open := range []time.Duration{0, 0, time.Second} {
		name, random := fmt.Sprint("payer-", i), rand.New(rand.NewPCG(seed, uint64(i)))
		w.repeat(func(client *kgo.Client) error { return w.pay(client, name, random, open) }, kgo.TransactionalID(name))
	}
	w.repeat(w.consume, append(memberOptions(modernGroup), kgo.InstanceID("reader"))...)
	w.clients.Go(func() {
		for clock.Sleep(w.ctx, w.pace) {
			w.copyOrders()
		}
	})
	w.clients.Go(w.observeCommits)
	return w
}

func memberOptions(group string) []kgo.Opt {
	return []kgo.Opt{kgo.ConsumerGroup(group), kgo.ConsumeTopics(orders), kgo.DisableAutoCommit()}
}

// stop ends the clients without waiting for the cluster, and returns the history.
func (w *workload) stop() history {
	w.cancel()
	w.clients.Wait()
	return w.history
}

// repeat calls step until the workload stops. After an error it continues with a new client, as a
// restarted application would.
func (w *workload) repeat(step func(*kgo.Client) error, opts ...kgo.Opt) {
	w.clients.Go(func() {
		for clock.Sleep(w.ctx, w.pace) {
			client, err := kgo.NewClient(w.c.clientOptions(append(opts, kgo.WithContext(w.ctx))...)...)
			if err != nil {
				w.c.t.Error(err)
				return
			}
			w.untilError(client, func() error { return step(client) })
		}
	})
}

// untilError repeats step and then closes the client.
func (w *workload) untilError(client *kgo.Client, step func() error) {
	closeClient := sync.OnceFunc(client.Close)
	defer closeClient()
	defer context.AfterFunc(w.ctx, closeClient)() // only Close fails idempotent records in flight
	for clock.Sleep(w.ctx, w.pace) {
		if err := step(); err != nil && w.ctx.Err() == nil {
			w.c.t.Logf("restarting a client: %v", err)
			return
		}
	}
}

func (w *workload) record(done write, err error) error {
	if err == nil && !done.aborted {
		done.acked = time.Now()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.history.writes = append(w.history.writes, done)
	return err
}

func (w *workload) placeOrders(client *kgo.Client) error {
	batch := newRecords(orders, 1, 100)
	return w.record(write{records: batch}, client.ProduceSync(w.ctx, batch...).FirstErr())
}

// pay runs one transaction over payments and balances, which stays open for the given time.
func (w *workload) pay(client *kgo.Client, name string, random *rand.Rand, open time.Duration) error {
	txn := write{records: newRecords(payments, 1, 100), balances: map[string][]byte{}, atomic: true, aborted: true}
	batch := slices.Clone(txn.records)
	for p := range int32(partitions) {
		// The skew leaves some keys unchanged for long enough that their tombstones expire.
		key, value := fmt.Sprintf("%s-%d-%d", name, p, int(random.ExpFloat64()*15)), batch[0].Key
		if random.IntN(3) == 0 {
			value = nil
		}
		txn.balances[key] = value
		batch = append(batch, &kgo.Record{Topic: balances, Partition: p, Key: []byte(key), Value: value})
	}
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	if err := client.ProduceSync(w.ctx, batch...).FirstErr(); err != nil {
		return w.record(txn, err)
	}
	clock.Sleep(w.ctx, open)
	txn.aborted = random.IntN(5) == 0
	return w.record(txn, client.EndTransaction(w.ctx, kgo.TransactionEndTry(!txn.aborted)))
}

func (w *workload) consume(client *kgo.Client) error {
	for _, r := range client.PollFetches(w.ctx).Records() {
		w.receive(modernGroup, r.Partition, r.Offset)
	}
	return client.CommitUncommittedOffsets(w.ctx)
}

// receive notes the delivery of an order to a group.
func (w *workload) receive(group string, partition int32, offset int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	next := w.history.received[group]
	if offset == next[partition] {
		next[partition]++
	}
	w.history.received[group] = next
}

// copyOrders copies records and commits their offsets in the same transactions, until an error.
func (w *workload) copyOrders() {
	opts := append(memberOptions(copierGroup), kgo.InstanceID("copier"), kgo.TransactionalID("copier"), kgo.WithContext(w.ctx))
	s, err := kgo.NewGroupTransactSession(w.c.clientOptions(opts...)...)
	if err != nil {
		w.c.t.Error(err)
		return
	}
	w.untilError(s.Client(), func() error {
		var batch []*kgo.Record
		for _, r := range s.PollFetches(w.ctx).Records() {
			batch = append(batch, &kgo.Record{Topic: copies, Partition: r.Partition, Key: r.Key})
		}
		if err := s.Begin(); err != nil {
			return err
		}
		if err := s.ProduceSync(w.ctx, batch...).FirstErr(); err != nil {
			return err
		}
		_, err := s.End(w.ctx, kgo.TryCommit)
		return err
	})
}

func (w *workload) observeCommits() {
	for clock.Sleep(w.ctx, 4*w.pace) {
		for _, group := range []string{oldGroup, modernGroup, copierGroup} {
			if at, err := w.c.fetchOffsets(w.ctx, group, orders); err == nil {
				w.mu.Lock()
				w.history.commits = append(w.history.commits, commit{group, at, time.Now()})
				w.mu.Unlock()
			}
		}
	}
}

// awaitProgress waits for n more committed transactions, and until each group has committed
// offsets beyond the current end of orders.
func (w *workload) awaitProgress(n int, groups ...string) {
	w.c.t.Helper()
	goal, ends := w.transactions()+n, w.c.ends(orders)
	eventually(w.c.t, func() error {
		for _, group := range groups {
			if at := w.c.committed(group, orders); !at.reached(ends) || at == ends {
				return fmt.Errorf("group %s is at %v, want more than %v", group, at, ends)
			}
		}
		if got := w.transactions(); got < goal {
			return fmt.Errorf("%d transactions are committed, want %d", got, goal)
		}
		return nil
	})
}

func (w *workload) transactions() (committed int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, done := range w.history.writes {
		if done.atomic && !done.acked.IsZero() {
			committed++
		}
	}
	return committed
}

// awaitCompaction waits until compaction has removed a record of balances.
func (w *workload) awaitCompaction() {
	w.c.t.Helper()
	eventually(w.c.t, func() error {
		client := w.c.client(kgo.ConsumeTopics(balances), kgo.KeepControlRecords())
		defer client.Close()
		var next offsets
		for _, r := range client.PollFetches(limited(w.c.t)).Records() {
			if r.Offset != next[r.Partition] {
				return nil
			}
			next[r.Partition]++
		}
		return fmt.Errorf("%s has no gap below %v", balances, next)
	})
}
