package verify

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// deliveryLimit is the producers' delivery timeout. It outlasts any injected failure.
const deliveryLimit = 5 * time.Minute

// records is the workload of two idempotent producers. Every acknowledged record must be stored
// exactly once and in order.
type records struct {
	*load
	acks  check.History
	final []check.Record // the topic's contents at the end of the run
	ends  positions      // of the acknowledged records
}

func (r *records) start(context.Context) error {
	for i := range 2 {
		if err := r.startProducer(fmt.Sprint("producer-", i+1)); err != nil {
			return err
		}
	}
	return nil
}

// startProducer starts an idempotent producer with keys of the form <name>-<sequence>.
func (r *records) startProducer(name string) error {
	client, err := r.newClient(
		kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.DefaultProduceTopic(r.recordsTopic),
		kgo.RecordDeliveryTimeout(deliveryLimit),
		kgo.ProducerLinger(0),
		kgo.MaxBufferedRecords(1<<20), // Produce never blocks
		kgo.UnknownTopicRetries(-1),
	)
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
			client.Produce(context.Background(), &kgo.Record{
				Key:   []byte(key),
				Value: []byte(strings.Repeat(key+" ", 1+i%20)),
			}, func(rec *kgo.Record, err error) {
				if r.ledger.answered(w, err); err != nil {
					r.o.Log.Warn("a record failed", "key", key, "error", err)
					return
				}
				r.acks.Acked(recordOf(name, rec))
				r.ledger.trace("ack", recordOf(name, rec))
				r.ends.pass(rec.Partition, rec.Offset)
				succeeded()
			})
		}
	})
	return nil
}

// flush (C13) waits for outstanding acknowledgements while they keep arriving. It detects a single
// stuck partition, which successes on the others hide from the progress check.
func (r *records) flush(name string, client *kgo.Client) {
	for left := client.BufferedProduceRecords(); left > 0; {
		ctx, cancel := context.WithTimeout(r.answers.ctx, r.o.Patience)
		_ = client.Flush(ctx) // the remaining count is checked instead
		cancel()
		if abandoned := r.life.Err() != nil; abandoned {
			return
		}
		before := left
		if left = client.BufferedProduceRecords(); left == before {
			r.ledger.fault(check.Fault{
				Rule: "unanswered",
				What: fmt.Sprintf("%d records of %s to %s have waited for %v at the end", left, name, r.recordsTopic, r.o.Patience),
			})
			return
		}
	}
}

func (r *records) readFinal(ctx context.Context) (err error) {
	if r.final, err = r.readAll(ctx, r.recordsTopic); err != nil {
		return fmt.Errorf("final read of all records: %w", err)
	}
	return nil
}

func (r *records) verify(_ context.Context, v *Verdict) error {
	v.Final, v.Acks = r.final, r.acks.Acks()
	v.Faults = append(v.Faults, onceInOrder(v.Acks, r.final)...)
	return nil
}

// onceInOrder (C1, C2) checks an uncompacted topic for loss, duplicates and reordering.
func onceInOrder(acks, final []check.Record) []check.Fault {
	return slices.Concat(check.NoLoss(acks, final), check.NoDuplicate(final), check.InOrder(final))
}

func (r *records) left() leftovers { return leftovers{topics: []string{r.recordsTopic}} }
