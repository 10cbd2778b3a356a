package verify

import (
	"context"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// acksOne is a topic that is written with acks=1. What it loses is counted, and is no fault.
type acksOne struct {
	topic string
	acks  check.History
}

func (r *Run) startAcksOne(ctx context.Context) error {
	r.acksOne.topic = r.name + "-acks-1"
	if _, err := r.admin.CreateTopic(ctx, 3, r.o.Replicas, nil, r.acksOne.topic); err != nil {
		return fmt.Errorf("create topic %s: %w", r.acksOne.topic, err)
	}
	client, err := r.newClient(kgo.DefaultProduceTopic(r.acksOne.topic), kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(),
		kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return err
	}
	r.writers.wg.Go(func() {
		defer client.Close()
		for i := 0; pause(r.writers.ctx, r.paced(4)); i++ {
			client.TryProduce(r.writers.ctx, kgo.KeyStringRecord(strconv.Itoa(i), strconv.Itoa(i)), func(rec *kgo.Record, err error) {
				if err == nil {
					r.acksOne.acks.Acked(recordOf("acks=1", rec))
				}
			})
		}
	})
	return nil
}

func (r *Run) countAcksOne(ctx context.Context, v *Verdict) error {
	final, err := r.readAll(ctx, r.acksOne.topic)
	acks := check.BelowEnds(r.acksOne.acks.Acks(), final) // the last ones may be on their way to the followers
	v.AckedOne, v.LostOne = len(acks), len(check.NoLoss(acks, final))
	return err
}
