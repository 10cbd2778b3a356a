package partition

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
)

func TestOnlySizeLimitsApplyWithoutADate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := fastRetention
		cfg.RetentionMs, cfg.RetentionBytes, cfg.SegmentBytes = 1000, 2000, 1000
		c := newCluster(t, 1, cfg)
		c.clock.dispute()
		c.createTopic("t", 1, []int32{1})
		for range 10 {
			must(t, c.leader("t", 0).produce("t", 0, -1, time.Minute, batchAt(t, time.Now(), 400)).Err)
		}
		time.Sleep(time.Minute)
		if got := c.logStart(1); got != 4 {
			t.Errorf("the log starts at %d, want 4", got)
		}
		c.clock.confirm()
		eventually(t, "the rest to expire", func() bool { return c.logStart(1) == 10 })
	})
}

func TestCompactionKeepsTombstonesWithoutADate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{Cleaner: Cleaner{Every: time.Second}})
		c.clock.dispute()
		c.createTopic("t", 1, []int32{1})
		c.setConfig("t", "cleanup.policy", "compact", "segment.bytes", "200", "min.cleanable.dirty.ratio", "0.01", "delete.retention.ms", "60000")
		b := c.leader("t", 0)
		b.awaitConfig("t", func(c *replica.TopicConfig) bool { return c.Compacts })
		must(t, b.produce("t", 0, -1, time.Minute, keyValue(t, "deleted", "v")).Err)
		must(t, b.produce("t", 0, -1, time.Minute, keyValue(t, "deleted", "")).Err)
		firstAfter := func(seconds int) id.Offset {
			for i := range seconds {
				must(t, b.produce("t", 0, -1, time.Minute, keyValue(t, "k", fmt.Sprint(i))).Err)
				time.Sleep(time.Second)
			}
			records, err := b.read("t", 0, 0)
			must(t, err)
			return slices.Min(slices.Collect(maps.Keys(records)))
		}
		const tombstone = 1
		if first := firstAfter(90); first != tombstone {
			t.Fatalf("without a date, the first record is at %d", first)
		}
		c.clock.confirm()
		if first := firstAfter(30); first != tombstone {
			t.Fatalf("within delete.retention.ms, the first record is at %d", first)
		}
		if firstAfter(60) == tombstone {
			t.Error("the tombstone does not expire")
		}
	})
}

func TestTimestampsThatEitherClockAllowsAreAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		c.setConfig("t", "message.timestamp.before.max.ms", "60000", "message.timestamp.after.max.ms", "60000")
		b := c.leader("t", 0)
		b.awaitConfig("t", func(c *replica.TopicConfig) bool { return c.After == 60000 })
		for _, step := range []time.Duration{8 * time.Hour, -8 * time.Hour} {
			c.clock.wall.Store(int64(step))
			for offset, valid := range map[time.Duration]bool{0: true, step: true, step / 2: false, 2 * step: false} {
				err := b.produce("t", 0, -1, time.Minute, batchAt(t, time.Now().Add(offset), 10)).Err
				if (err == nil) != valid {
					t.Errorf("clock set by %v, timestamp at %v: %v", step, offset, err)
				}
			}
		}
	})
}
