package verify

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// transactions is the workload of one transactional producer. Transactions must be atomic, and
// aborted ones invisible.
type transactions struct {
	*load
	acks  check.History   // records of committed transactions
	final []check.Written // the final read_committed read

	mu       sync.Mutex
	outcomes map[string]check.Outcome // as known to the producer
}

// Headers of each record of a transaction: which one it belongs to, and how many records that has.
const (
	transactionHeader = "transaction"
	sizeHeader        = "size"
)

const maxTransactionRecords = 20

// start starts the producer, which deliberately aborts one transaction in five.
func (t *transactions) start(context.Context) error {
	const name = "transactions"
	open := func() (*kgo.Client, error) {
		return t.newClient(
			kgo.DefaultProduceTopic(t.transactionsTopic),
			kgo.TransactionalID(t.name),
			kgo.TransactionTimeout(20*time.Second),
			kgo.ProducerLinger(0),
			kgo.UnknownTopicRetries(-1),
		)
	}
	client, err := open()
	if err != nil {
		return err
	}
	if _, _, err := client.ProducerID(t.writers.ctx); errors.Is(err, kerr.UnsupportedVersion) { // a cluster that is being upgraded
		client.Close()
		return nil
	}
	random, succeeded := t.random(name), t.progress.expect("transactions")
	t.writers.wg.Go(func() {
		for i := 0; t.writers.ctx.Err() == nil; i++ {
			transaction := t.name + "-" + strconv.Itoa(i)
			if err := t.transact(client, transaction, i*maxTransactionRecords, random); err == nil {
				succeeded()
			} else {
				t.o.Log.Warn("a transaction failed", "transaction", transaction, "error", err)
				client.Close() // simulates an application restart
				if client, err = open(); err != nil {
					t.o.Log.Error("no more transactions", "error", err)
					return
				}
			}
			clock.Sleep(t.writers.ctx, t.paced(4))
		}
		client.Close()
	})
	return nil
}

func (t *transactions) transact(client *kgo.Client, transaction string, first int, random *rand.Rand) error {
	ctx, cancel := context.WithTimeout(t.answers.ctx, deliveryLimit)
	defer cancel()
	defer context.AfterFunc(t.answers.ctx, client.Close)() // nothing else ends a wait for an idempotent batch
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	t.set(transaction, check.NeverEnded)
	var records []*kgo.Record
	n, aborts := 1+random.IntN(maxTransactionRecords), random.IntN(5) == 0
	for i := range n {
		records = append(records, transactionRecord(transaction, n, first+i))
	}
	if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	if aborts {
		err := client.EndTransaction(ctx, kgo.TryAbort)
		if err == nil {
			t.set(transaction, check.Aborted)
		}
		return err
	}
	// A consumer may receive the records before the commit returns, and verifyRead must then accept them.
	t.set(transaction, check.Asked)
	if err := client.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return err
	}
	t.committed(transaction, records)
	return nil
}

func (t *transactions) set(transaction string, to check.Outcome) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.outcomes == nil {
		t.outcomes = map[string]check.Outcome{}
	}
	t.outcomes[transaction] = to
}

func (t *transactions) committed(transaction string, records []*kgo.Record) {
	t.set(transaction, check.Committed)
	for _, rec := range records {
		t.acks.Acked(recordOf(transaction, rec))
		t.ledger.trace("ack", recordOf(transaction, rec))
	}
}

// transactionRecord builds a record whose key contains number, which must increase across
// transactions.
func transactionRecord(transaction string, size, number int) *kgo.Record {
	key := []byte(fmt.Sprint("transactions-", number))
	return &kgo.Record{Key: key, Value: key, Headers: []kgo.RecordHeader{
		{Key: transactionHeader, Value: []byte(transaction)}, {Key: sizeHeader, Value: []byte(strconv.Itoa(size))}}}
}

func written(client string, rec *kgo.Record) check.Written {
	w := check.Written{Record: recordOf(client, rec)}
	for _, h := range rec.Headers {
		switch h.Key {
		case transactionHeader:
			w.Transaction = string(h.Value)
		case sizeHeader:
			w.Size, _ = strconv.Atoi(string(h.Value)) // a parse error yields 0, which check.Whole reports
		}
	}
	return w
}

// verifyRead checks that a record just read with read_committed is not from an aborted or open
// transaction.
func (t *transactions) verifyRead(w check.Written) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range check.NoAborted([]check.Written{w}, t.outcomes) {
		t.ledger.fault(f)
	}
}

func (t *transactions) readFinal(ctx context.Context) error {
	committed, err := t.read(ctx, t.transactionsTopic, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return fmt.Errorf("read all transactions at the end: %w", err)
	}
	for _, rec := range committed {
		t.final = append(t.final, written("final", rec))
	}
	return nil
}

func (t *transactions) finalRecords() (final []check.Record) {
	for _, w := range t.final {
		final = append(final, w.Record)
	}
	return final
}

func (t *transactions) verify(_ context.Context, v *Verdict) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range t.outcomes {
		switch o {
		case check.Committed:
			v.Committed++
		case check.Aborted:
			v.Aborted++
		default:
			v.Unknown++
		}
	}
	v.Faults = slices.Concat(
		v.Faults,
		onceInOrder(t.acks.Acks(), t.finalRecords()),
		check.NoAborted(t.final, t.outcomes),
		check.Whole(t.final, t.outcomes),
	)
	return nil
}

func (t *transactions) left() leftovers { return leftovers{topics: []string{t.transactionsTopic}} }
