package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/partition"
)

func TestTieredTopicsBehaveAsInKafka(t *testing.T) {
	harness.Run(t, func(t *testing.T) { checkBehaviour(t, startTiered(t, 1, nil).Brokers(), false) })
}

// checkBehaviour holds for barnabas and for Kafka 4.4.
func checkBehaviour(t *testing.T, brokers []string, kafka bool) {
	checkSettings(t, brokers)
	checkBeforeTheFirstUpload(t, brokers)
	checkLifeCycle(t, brokers, kafka)
}

func checkBeforeTheFirstUpload(t *testing.T, brokers []string) {
	tp := createTopic(t, brokers, "young", 1, enabled)
	must(t, tp.client.ProduceSync(t.Context(), &kgo.Record{Topic: tp.name}).FirstErr())
	tp.wantOffsets(time.UnixMilli(0), "earliest=0 local=0 tiered=-1 pending=0 latest=1 byTime=0")
}

func checkSettings(t *testing.T, brokers []string) {
	admin := kadm.NewClient(harness.Client(t, brokers))
	for settings, want := range map[string]error{
		"cleanup.policy=":                                                  nil,
		"cleanup.policy=compact":                                           kerr.InvalidConfig,
		"cleanup.policy=compact,delete":                                    kerr.InvalidConfig,
		"retention.ms=1000 local.retention.ms=1000":                        nil,
		"retention.ms=1000 local.retention.ms=1001":                        kerr.InvalidConfig,
		"retention.ms=1000 local.retention.ms=-1":                          kerr.InvalidConfig,
		"retention.ms=-1 local.retention.ms=-1":                            nil,
		"retention.bytes=1000 local.retention.bytes=2000":                  kerr.InvalidConfig,
		"local.retention.bytes=2000":                                       nil,
		"local.retention.ms=1000 remote.copy.lag.ms=1000":                  nil,
		"local.retention.ms=1000 remote.copy.lag.ms=2000":                  kerr.InvalidConfig,
		"retention.bytes=1000 remote.copy.lag.bytes=2000":                  kerr.InvalidConfig,
		"remote.copy.lag.bytes=2000":                                       nil,
		"remote.log.copy.disable=true local.retention.bytes=1":             kerr.InvalidConfig,
		"remote.log.copy.disable=true retention.ms=5 local.retention.ms=5": nil,
	} {
		created, err := admin.ValidateCreateTopics(t.Context(), 1, 1, configs(enabled+settings), "validated")
		err = cmp.Or(err, created.Error())
		if !errors.Is(err, want) {
			t.Errorf("create with %s: %v, want %v", settings, err, want)
		}
	}
}

func checkLifeCycle(t *testing.T, brokers []string, kafka bool) {
	tp, first := createTopic(t, brokers, "tiered", 1, evictSoon), time.Now().Add(-10*time.Minute)
	sixth := first.Add(5 * time.Millisecond)
	tp.wantOffsets(sixth, "earliest=0 local=0 tiered=-1 pending=-1 latest=0 byTime=-1")

	producer := harness.Client(t, brokers, uncompressed, kgo.TransactionalID("t"), kgo.TransactionTimeout(fixture.StepTimeout))
	fixture.Retry(t, func(ctx context.Context) error { _, _, err := producer.ProducerID(ctx); return err })
	for txn := range 4 { // each spans segments, and every other one is aborted
		must(t, producer.BeginTransaction())
		for i := range 15 {
			r := &kgo.Record{Topic: tp.name, Value: make([]byte, 100_000), Timestamp: first.Add(time.Duration(15*txn+i) * time.Millisecond)}
			must(t, producer.ProduceSync(t.Context(), r).FirstErr())
		}
		must(t, producer.EndTransaction(t.Context(), txn%2 == 1))
	}
	tp.wantOffsets(sixth, "earliest=0 local=64 tiered=63 pending=-1 latest=64 byTime=5")
	newest := int64(63) // the last marker
	if kafka {
		newest = -1 // it searches only local segments
	}
	tp.awaitOffset(partition.TimestampMax, newest)
	tp.wantCount(kgo.ReadUncommitted(), 62, 60)
	tp.wantCount(kgo.ReadCommitted(), 62, 30)

	deleted, err := kadm.NewClient(tp.client).DeleteRecords(t.Context(), kadm.Offsets{tp.name: {0: {Topic: tp.name, At: 25}}})
	must(t, cmp.Or(err, deleted.Error()))
	if got := deleted[tp.name][0].LowWatermark; got != 25 {
		t.Errorf("the low watermark is %d, want 25", got)
	}
	tp.wantOffsets(sixth, "earliest=25 local=64 tiered=63 pending=-1 latest=64 byTime=25")

	tp.alter("cleanup.policy=compact", kerr.InvalidConfig)
	tp.alter("remote.storage.enable=false", kerr.InvalidConfig)
	tp.alter("remote.storage.enable", kerr.InvalidConfig)
	tp.alter("remote.log.copy.disable=true", kerr.InvalidConfig)
	tp.alter("remote.log.copy.disable=true local.retention.ms=-2", nil)
	tp.wantCount(kgo.ReadUncommitted(), 62, 36)
	tp.alter("remote.storage.enable=false remote.log.delete.on.disable=true", nil)
	tp.wantOffsets(sixth, "earliest=64 local=64 tiered=-1 pending=-1 latest=64 byTime=-1")

	tp.alter(evictSoon+" remote.log.copy.disable=false", nil)
	must(t, tp.client.ProduceSync(t.Context(), &kgo.Record{Topic: tp.name}).FirstErr())
	tp.wantOffsets(sixth, "earliest=64 local=65 tiered=64 pending=-1 latest=65 byTime=64")
	tp.wantCount(kgo.ReadCommitted(), 64, 1)
}

// wantOffsets waits for the results of all kinds of ListOffsets.
func (tp *topic) wantOffsets(byTime time.Time, want string) {
	tp.t.Helper()
	fixture.Retry(tp.t, func(ctx context.Context) error {
		var offsets []any
		for _, ts := range []int64{partition.TimestampEarliest, partition.TimestampEarliestLocal, partition.TimestampLatestTiered,
			partition.TimestampEarliestPending, partition.TimestampLatest, byTime.UnixMilli()} {
			found, err := tp.offset(ctx, 0, ts)
			if err != nil {
				return err
			}
			offsets = append(offsets, found.Offset)
		}
		if got := fmt.Sprintf("earliest=%d local=%d tiered=%d pending=%d latest=%d byTime=%d", offsets...); got != want {
			return fmt.Errorf("got %s, want %s", got, want)
		}
		return nil
	})
}

// wantCount checks the number of records up to an offset.
func (tp *topic) wantCount(level kgo.IsolationLevel, last int64, want int) {
	tp.t.Helper()
	got := 0
	tp.poll(tp.consumer(kgo.FetchIsolationLevel(level)), func(r *kgo.Record) bool { got++; return r.Offset < last })
	if got != want {
		tp.t.Errorf("read %d records, want %d", got, want)
	}
}

func (tp *topic) alter(settings string, want error) {
	tp.t.Helper()
	var changes []kadm.AlterConfig
	for name, value := range configs(settings) {
		change := kadm.AlterConfig{Name: name, Value: value}
		if value == nil {
			change.Op = kadm.DeleteConfig
		}
		changes = append(changes, change)
	}
	altered, err := kadm.NewClient(tp.client).AlterTopicConfigs(tp.t.Context(), changes, tp.name)
	must(tp.t, err)
	if !errors.Is(altered[0].Err, want) {
		tp.t.Fatalf("alter %s: %v (%s), want %v", settings, altered[0].Err, altered[0].ErrMessage, want)
	}
}
