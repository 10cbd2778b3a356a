package verify

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// table is a compacted topic.
type table struct {
	topic  string
	newest map[string]check.Record // the last acknowledged record of each key; only the producer uses it while it runs
}

// startTable starts a producer that writes most keys again and again, and some once.
func (r *Run) startTable(ctx context.Context) error {
	r.table = table{r.name + "-table", map[string]check.Record{}}
	soon := map[string]*string{"cleanup.policy": new("compact"), "segment.ms": new("5000"), "min.cleanable.dirty.ratio": new("0.01")}
	if _, err := r.admin.CreateTopic(ctx, 2, r.o.Replicas, soon, r.table.topic); err != nil {
		return fmt.Errorf("create topic %s: %w", r.table.topic, err)
	}
	client, err := r.newClient(kgo.DefaultProduceTopic(r.table.topic), kgo.RecordDeliveryTimeout(deliveryLimit), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return err
	}
	random, succeeded := r.random("table"), r.progress.expect("writes to the compacted topic")
	r.writers.wg.Go(func() {
		context.AfterFunc(r.writers.ctx, client.Close) // nothing else ends a wait for an idempotent batch
		for i := 0; pause(r.writers.ctx, r.paced(10)); i++ {
			key := strconv.Itoa(random.IntN(1 + i/4))
			if i%10 == 0 {
				key = fmt.Sprint("once-", i)
			}
			delete(r.table.newest, key)
			if rec, err := client.ProduceSync(r.writers.ctx, kgo.KeyStringRecord(key, strconv.Itoa(i))).First(); err == nil {
				r.table.newest[key] = recordOf("table", rec)
				succeeded()
			}
		}
	})
	return nil
}

// judgeTable: compaction has left the newest record of each key, at its offset.
func (r *Run) judgeTable(ctx context.Context) []check.Fault {
	final, err := r.readAll(ctx, r.table.topic)
	if err != nil {
		return []check.Fault{{Rule: "unanswered", What: err.Error()}}
	}
	return check.NoLoss(slices.Collect(maps.Values(r.table.newest)), final)
}
