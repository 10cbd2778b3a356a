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
	r.writers.wg.Go(func() {
		defer client.Close()
		tick := time.NewTicker(max(1, time.Second/time.Duration(r.o.Rate)))
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-r.writers.ctx.Done():
				if err := client.Flush(r.answers.ctx); err != nil {
					r.o.Log.Warn("records were left unanswered", "producer", name, "err", err)
				}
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
			})
		}
	})
	return nil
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
}

func (o *outcomes) set(transaction string, to check.Outcome) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.of == nil {
		o.of = map[string]check.Outcome{}
	}
	o.of[transaction] = to
}

// startTransactions starts a producer whose every transaction has up to 20 records. One in five it aborts by itself.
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
			if err := r.transact(client, transaction, random); err == nil {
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

func (r *Run) transact(client *kgo.Client, transaction string, random *rand.Rand) error {
	ctx, cancel := context.WithTimeout(r.answers.ctx, deliveryLimit)
	defer cancel()
	defer context.AfterFunc(r.answers.ctx, client.Close)() // nothing else ends a wait for an idempotent batch
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	r.outcomes.set(transaction, check.NeverEnded)
	var records []*kgo.Record
	n, aborts := 1+random.IntN(20), random.IntN(5) == 0
	for i := range n {
		key := []byte(fmt.Sprint(transaction, "-", i))
		records = append(records, &kgo.Record{Key: key, Value: key, Headers: []kgo.RecordHeader{
			{Key: transactionHeader, Value: []byte(transaction)}, {Key: sizeHeader, Value: []byte(strconv.Itoa(n))}}})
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
	r.outcomes.set(transaction, check.Committed)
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
	for _, rec := range committed {
		reads = append(reads, written("final", rec))
	}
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
		v.Faults = append(v.Faults, check.NoAborted(g.committed(), r.outcomes.of)...)
	}
}
