package verify

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// acksOne is a producer with acks=1. Lost records are counted, and are a fault only under Run.RequireAcksOne.
type acksOne struct {
	*load
	acks      check.History
	required  check.History // those acknowledged while requiring was positive
	requiring atomic.Int32
}

// RequireAcksOne makes it a fault to lose a record that is acknowledged with acks=1 from now until
// end is called. Planned operations promise that; crashes and network partitions do not.
func (r *Run) RequireAcksOne() (end func()) {
	r.acksOne.requiring.Add(1)
	return func() { r.acksOne.requiring.Add(-1) }
}

func (a *acksOne) acked(r check.Record) {
	a.acks.Acked(r)
	if a.requiring.Load() > 0 {
		a.required.Acked(r)
	}
}

func (a *acksOne) topic() string { return a.name + "-acks-1" }

func (a *acksOne) start(ctx context.Context) error {
	if err := a.createTopic(ctx, a.topic(), 3, nil); err != nil {
		return err
	}
	client, err := a.newClient(kgo.DefaultProduceTopic(a.topic()), kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(),
		kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return err
	}
	a.writers.wg.Go(func() {
		defer client.Close()
		for i := 0; clock.Sleep(a.writers.ctx, a.paced(4)); i++ {
			client.TryProduce(a.writers.ctx, kgo.KeyStringRecord(strconv.Itoa(i), strconv.Itoa(i)), func(rec *kgo.Record, err error) {
				if err == nil {
					a.acked(recordOf("acks=1", rec))
					a.ledger.trace("ack", recordOf("acks=1", rec))
				}
			})
		}
	})
	return nil
}

func (a *acksOne) verify(ctx context.Context, v *Verdict) error {
	final, err := a.readAll(ctx, a.topic())
	if err != nil {
		return fmt.Errorf("final read of the acks=1 topic: %w", err)
	}
	a.compare(final, v)
	return nil
}

func (a *acksOne) compare(final []check.Record, v *Verdict) {
	acks := check.BelowEnds(a.acks.Acks(), final) // the latest records may not be replicated yet
	v.AckedOne, v.LostOne = len(acks), len(check.NoLoss(acks, final))
	v.Faults = append(v.Faults, check.NoLoss(a.required.Acks(), final)...)
}

func (a *acksOne) left() leftovers { return leftovers{topics: []string{a.topic()}} }
