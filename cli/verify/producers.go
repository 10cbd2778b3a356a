package verify

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// deliveryLimit is how long a producer tries to send a record: longer than any fault.
const deliveryLimit = 5 * time.Minute

// startProducer starts an idempotent producer. Its keys are its name and running numbers.
func (r *Run) startProducer(name string) error {
	client, err := r.newClient(kgo.RequiredAcks(kgo.AllISRAcks()), kgo.DefaultProduceTopic(r.records), kgo.RecordDeliveryTimeout(deliveryLimit),
		kgo.ProducerLinger(0), kgo.MaxBufferedRecords(1<<20), kgo.UnknownTopicRetries(-1)) // it never blocks
	if err != nil {
		return err
	}
	succeeded := r.progress.expect("the records of " + name)
	r.writers.wg.Go(func() {
		defer client.Close()
		tick := time.NewTicker(max(1, time.Second/time.Duration(r.o.Rate)))
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-r.writers.ctx.Done():
				r.flush(name, client)
				return
			case <-tick.C:
			}
			key := name + "-" + strconv.Itoa(i)
			w := r.ledger.sent()
			client.Produce(context.Background(), &kgo.Record{Key: []byte(key), Value: []byte(strings.Repeat(key+" ", 1+i%20))}, func(rec *kgo.Record, err error) {
				if r.ledger.answered(w, err); err != nil {
					r.o.Log.Warn("a record failed", "key", key, "err", err)
					return
				}
				r.ledger.history.Acked(recordOf(name, rec))
				succeeded()
			})
		}
	})
	return nil
}

// flush (C13) waits for a producer's last answers, as long as some come. Its other partitions hide one that takes no records.
func (r *Run) flush(name string, client *kgo.Client) {
	for left := client.BufferedProduceRecords(); left > 0; {
		ctx, cancel := context.WithTimeout(r.answers.ctx, r.o.Patience)
		_ = client.Flush(ctx) // what is left tells
		cancel()
		before := left
		if left = client.BufferedProduceRecords(); left == before {
			r.ledger.fault(check.Fault{Rule: "unanswered", What: fmt.Sprintf("%d records of %s to %s have waited for %v at the end", left, name, r.records, r.o.Patience)})
			return
		}
	}
}

// Headers of each record of a transaction: which one it belongs to, and how many records that has.
const (
	transactionHeader = "transaction"
	sizeHeader        = "size"
)

// outcomes are what the client was told of its transactions.
type outcomes struct {
	mu sync.Mutex
	of map[string]check.Outcome

	acks check.History // of those that were committed
}

func (o *outcomes) set(transaction string, to check.Outcome) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.of == nil {
		o.of = map[string]check.Outcome{}
	}
	o.of[transaction] = to
}

func (o *outcomes) committed(transaction string, records []*kgo.Record) {
	o.set(transaction, check.Committed)
	for _, rec := range records {
		o.acks.Acked(recordOf(transaction, rec))
	}
}

// judge is for a record that a reader of committed records has just received.
func (o *outcomes) judge(w check.Written) []check.Fault {
	o.mu.Lock()
	defer o.mu.Unlock()
	return check.NoAborted([]check.Written{w}, o.of)
}

// mostRecords are in one transaction.
const mostRecords = 20

// startTransactions starts a producer of transactions. One in five it aborts by itself.
func (r *Run) startTransactions() error {
	const name = "transactions"
	open := func() (*kgo.Client, error) {
		return r.newClient(kgo.DefaultProduceTopic(r.batches), kgo.TransactionalID(r.name), kgo.TransactionTimeout(20*time.Second), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1))
	}
	client, err := open()
	if err != nil {
		return err
	}
	if _, _, err := client.ProducerID(r.writers.ctx); errors.Is(err, kerr.UnsupportedVersion) { // a cluster that is being upgraded
		client.Close()
		return nil
	}
	random, succeeded := r.random(name), r.progress.expect("transactions")
	r.writers.wg.Go(func() {
		for i := 0; r.writers.ctx.Err() == nil; i++ {
			transaction := r.name + "-" + strconv.Itoa(i)
			if err := r.transact(client, transaction, i*mostRecords, random); err == nil {
				succeeded()
			} else {
				r.o.Log.Warn("a transaction failed", "transaction", transaction, "err", err)
				client.Close() // as a program would that starts again
				if client, err = open(); err != nil {
					r.o.Log.Error("no more transactions", "err", err)
					return
				}
			}
			pause(r.writers.ctx, r.paced(4))
		}
		client.Close()
	})
	return nil
}

// transactionRecord has a number that rises from record to record, over all transactions.
func transactionRecord(transaction string, size, number int) *kgo.Record {
	key := []byte(fmt.Sprint("transactions-", number))
	return &kgo.Record{Key: key, Value: key, Headers: []kgo.RecordHeader{
		{Key: transactionHeader, Value: []byte(transaction)}, {Key: sizeHeader, Value: []byte(strconv.Itoa(size))}}}
}

func (r *Run) transact(client *kgo.Client, transaction string, first int, random *rand.Rand) error {
	ctx, cancel := context.WithTimeout(r.answers.ctx, deliveryLimit)
	defer cancel()
	defer context.AfterFunc(r.answers.ctx, client.Close)() // nothing else ends a wait for an idempotent batch
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	r.outcomes.set(transaction, check.NeverEnded)
	var records []*kgo.Record
	n, aborts := 1+random.IntN(mostRecords), random.IntN(5) == 0
	for i := range n {
		records = append(records, transactionRecord(transaction, n, first+i))
	}
	if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	if aborts {
		err := client.EndTransaction(ctx, kgo.TryAbort)
		if err == nil {
			r.outcomes.set(transaction, check.Aborted)
		}
		return err
	}
	r.outcomes.set(transaction, check.Asked)
	if err := client.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return err
	}
	r.outcomes.committed(transaction, records)
	return nil
}

func written(client string, rec *kgo.Record) check.Written {
	w := check.Written{Record: recordOf(client, rec)}
	for _, h := range rec.Headers {
		switch h.Key {
		case transactionHeader:
			w.Transaction = string(h.Value)
		case sizeHeader:
			w.Size, _ = strconv.Atoi(string(h.Value)) // 0 does not match: a fault
		}
	}
	return w
}

func (r *Run) judgeTransactions(v *Verdict, committed []*kgo.Record) {
	var reads []check.Written
	var final []check.Record
	for _, rec := range committed {
		w := written("final", rec)
		reads, final = append(reads, w), append(final, w.Record)
	}
	v.Faults = append(v.Faults, onceInOrder(r.outcomes.acks.Acks(), final)...)
	r.outcomes.mu.Lock()
	defer r.outcomes.mu.Unlock()
	for _, o := range r.outcomes.of {
		switch o {
		case check.Committed:
			v.Committed++
		case check.Aborted:
			v.Aborted++
		default:
			v.Unknown++
		}
	}
	v.Faults = append(v.Faults, check.NoAborted(reads, r.outcomes.of)...)
	v.Faults = append(v.Faults, check.Whole(reads, r.outcomes.of)...)
	for _, g := range r.groups {
		if g.committed != nil {
			v.Faults = append(v.Faults, g.committed.Missing(final)...)
		}
	}
}
