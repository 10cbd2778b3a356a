//go:build release

package groups

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// traffic describes a group's topic, and how it is written.
type traffic struct {
	partitions int32
	// records returns how many a partition gets in a second of the run.
	records      func(second int, partition int32) int
	configs      map[string]*string
	transactions transactions
}

type transactions int

const (
	none transactions = iota
	committed
	leftOpen // after ten seconds
)

// steady writes a number of records per second to each partition.
func steady(perSecond ...int) traffic {
	return traffic{partitions: int32(len(perSecond)), records: func(_ int, n int32) int { return perSecond[n] }}
}

// when keeps the records of some seconds.
func (tr traffic) when(writes func(second int) bool) traffic {
	all := tr.records
	tr.records = func(second int, n int32) int {
		if !writes(second) {
			return 0
		}
		return all(second, n)
	}
	return tr
}

func (tr traffic) inBursts() traffic { return tr.when(func(second int) bool { return second%45 < 15 }) }
func (tr traffic) briefly() traffic  { return tr.when(func(second int) bool { return second < 10 }) }

// withBacklog gives each partition a number of records in one second.
func (tr traffic) withBacklog(at, records int) traffic {
	later := tr.records
	tr.records = func(second int, n int32) int {
		if second == at {
			return records
		}
		return later(second, n)
	}
	return tr
}

func (tr traffic) in(t transactions) traffic {
	tr.transactions = t
	return tr
}

func (tr traffic) with(keysAndValues ...string) traffic {
	tr.configs = map[string]*string{}
	for i := 0; i < len(keysAndValues); i += 2 {
		tr.configs[keysAndValues[i]] = &keysAndValues[i+1]
	}
	return tr
}

// startProducers writes the groups' topics until the test ends. A producer that was delayed makes up for it.
func startProducers(t *testing.T, c *harness.Cluster, groups []group) {
	options := []kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(100_000)}
	producers := map[*kgo.Client][]group{}
	plain := harness.Client(t, c.Brokers(), options...)
	for _, g := range groups {
		producer := plain
		if g.transactions != none {
			producer = harness.Client(t, c.Brokers(), append(options, kgo.TransactionalID(g.id()), kgo.TransactionTimeout(15*time.Minute))...)
		}
		producers[producer] = append(producers[producer], g)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	ctx, begun := t.Context(), time.Now()
	for producer, groups := range producers {
		running.Go(func() {
			for next := 0; sleep(ctx, time.Until(begun.Add(time.Duration(next)*time.Second))); {
				first := next
				next = max(int(time.Since(begun)/time.Second), first) + 1
				err := write(ctx, producer, groups, first, next)
				if err != nil && ctx.Err() == nil {
					t.Errorf("the producer of %s: %v", groups[0].id(), err)
					return
				}
			}
		})
	}
}

// write produces the records of the seconds from first to before next.
func write(ctx context.Context, producer *kgo.Client, groups []group, first, next int) error {
	const keys, lastCommitted = 7, 10
	var records []*kgo.Record
	for second := first; second < next; second++ {
		for _, g := range groups {
			for n := range g.partitions {
				for i := range g.records(second, n) {
					key := []byte(strconv.Itoa((second + i) % keys))
					records = append(records, &kgo.Record{Topic: g.topic(), Partition: n, Key: key, Value: make([]byte, 100)})
				}
			}
		}
	}
	mode := groups[0].transactions
	if len(records) == 0 {
		return nil
	}
	isOpen := mode == leftOpen && first > lastCommitted
	if mode == none || isOpen {
		return producer.ProduceSync(ctx, records...).FirstErr()
	}
	err := producer.BeginTransaction()
	if err != nil {
		return err
	}
	err = producer.ProduceSync(ctx, records...).FirstErr()
	staysOpen := mode == leftOpen && next > lastCommitted
	if err != nil || staysOpen {
		return err
	}
	return producer.EndTransaction(ctx, kgo.TryCommit)
}
