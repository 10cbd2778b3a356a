package verify

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// table is the workload that produces to a compacted topic. It overwrites most keys repeatedly and
// writes some only once.
type table struct {
	*load
	newest map[string]check.Record // the last acknowledged record of each key; only the producer uses it while it runs
}

func (t *table) topic() string { return t.name + "-table" }

func (t *table) start(ctx context.Context) error {
	t.newest = map[string]check.Record{}
	soon := map[string]*string{
		setting.CleanupPolicy.Name:          new("compact"),
		setting.SegmentMs.Name:              new("5000"),
		setting.MinCleanableDirtyRatio.Name: new("0.01"),
	}
	if err := t.createTopic(ctx, t.topic(), 2, soon); err != nil {
		return err
	}
	client, err := t.newClient(
		kgo.DefaultProduceTopic(t.topic()),
		kgo.RecordDeliveryTimeout(deliveryLimit),
		kgo.ProducerLinger(0),
		kgo.UnknownTopicRetries(-1),
	)
	if err != nil {
		return err
	}
	random, succeeded := t.random("table"), t.progress.expect("writes to the compacted topic")
	t.writers.wg.Go(func() {
		context.AfterFunc(t.writers.ctx, client.Close) // nothing else ends a wait for an idempotent batch
		for i := 0; clock.Sleep(t.writers.ctx, t.paced(10)); i++ {
			key := strconv.Itoa(random.IntN(1 + i/4))
			if i%10 == 0 {
				key = fmt.Sprint("once-", i)
			}
			// A write that fails may still be stored and supersede the key's earlier record, so nothing is
			// expected of the key until the write is acknowledged.
			delete(t.newest, key)
			if rec, err := client.ProduceSync(t.writers.ctx, kgo.KeyStringRecord(key, strconv.Itoa(i))).First(); err == nil {
				t.newest[key] = recordOf("table", rec)
				t.ledger.trace("ack", t.newest[key])
				succeeded()
			}
		}
	})
	return nil
}

// verify checks that compaction kept each key's latest record at its offset.
func (t *table) verify(ctx context.Context, v *Verdict) error {
	if final, err := t.readAll(ctx, t.topic()); err != nil {
		v.Faults = append(v.Faults, check.Fault{Rule: "unanswered", What: err.Error()})
	} else {
		v.Faults = append(v.Faults, check.NoLoss(slices.Collect(maps.Values(t.newest)), final)...)
	}
	return nil
}

func (t *table) left() leftovers { return leftovers{topics: []string{t.topic()}} }
