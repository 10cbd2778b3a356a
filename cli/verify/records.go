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

// deliveryLimit is how long a producer tries to send a record: longer than any fault.
const deliveryLimit = 5 * time.Minute

// records are two idempotent producers. What was acknowledged to them is there, once and in order.
type records struct {
	*load
	acks  check.History
	final []check.Record // all that is there at the end
}

func (r *records) start(context.Context) error {
	for i := range 2 {
		if err := r.startProducer(fmt.Sprint("producer-", i+1)); err != nil {
			return err
		}
	}
	return nil
}

// startProducer starts an idempotent producer. Its keys are its name and running numbers.
func (r *records) startProducer(name string) error {
	client, err := r.newClient(kgo.RequiredAcks(kgo.AllISRAcks()), kgo.DefaultProduceTopic(r.recordsTopic), kgo.RecordDeliveryTimeout(deliveryLimit),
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
					r.o.Log.Warn("a record failed", "key", key, "error", err)
					return
				}
				r.acks.Acked(recordOf(name, rec))
				succeeded()
			})
		}
	})
	return nil
}

// flush (C13) waits for a producer's last answers, as long as some come. Its other partitions hide one that takes no records.
func (r *records) flush(name string, client *kgo.Client) {
	for left := client.BufferedProduceRecords(); left > 0; {
		ctx, cancel := context.WithTimeout(r.answers.ctx, r.o.Patience)
		_ = client.Flush(ctx) // what is left tells
		cancel()
		before := left
		if left = client.BufferedProduceRecords(); left == before {
			r.ledger.fault(check.Fault{Rule: "unanswered", What: fmt.Sprintf("%d records of %s to %s have waited for %v at the end", left, name, r.recordsTopic, r.o.Patience)})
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

func (r *records) judge(_ context.Context, v *Verdict) error {
	v.Final, v.Acks = r.final, r.acks.Acks()
	v.Faults = append(v.Faults, onceInOrder(v.Acks, r.final)...)
	return nil
}

// onceInOrder (C1, C2) judges a topic that keeps every record.
func onceInOrder(acks, final []check.Record) []check.Fault {
	return slices.Concat(check.NoLoss(acks, final), check.NoDuplicate(final), check.InOrder(final))
}

func (r *records) left() leftovers { return leftovers{topics: []string{r.recordsTopic}} }
