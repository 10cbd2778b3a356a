package partition

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Each topic setting reaches the replica. Package log tests the effects of its own settings.
func TestSettingsReachTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, shortTimeouts)
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		for _, s := range []struct {
			name, value string
			reached     func(*replica.TopicConfig) bool
		}{
			{"cleanup.policy", "compact,delete", func(c *replica.TopicConfig) bool { return c.Compacts && c.Deletes }},
			{"delete.retention.ms", "0", func(c *replica.TopicConfig) bool { return c.DeletesKeptMs == 0 }},
			{"index.interval.bytes", "77", func(c *replica.TopicConfig) bool { return c.Log.IndexIntervalBytes == 77 }},
			{"max.compaction.lag.ms", "77", func(c *replica.TopicConfig) bool { return c.MaxLagMs == 77 }},
			{"max.message.bytes", "77", func(c *replica.TopicConfig) bool { return c.MaxMessageBytes == 77 }},
			{"message.timestamp.difference.max.ms", "77", func(c *replica.TopicConfig) bool { return c.Before == 77 && c.After == 77 }},
			{"message.timestamp.after.max.ms", "78", func(c *replica.TopicConfig) bool { return c.Before == 77 && c.After == 78 }},
			{"message.timestamp.before.max.ms", "79", func(c *replica.TopicConfig) bool { return c.Before == 79 && c.After == 78 }},
			{"message.timestamp.type", "LogAppendTime", func(c *replica.TopicConfig) bool { return c.TimestampType == record.LogAppendTime }},
			{"min.cleanable.dirty.ratio", "0.77", func(c *replica.TopicConfig) bool { return c.DirtyRatio == 0.77 }},
			{"min.compaction.lag.ms", "77", func(c *replica.TopicConfig) bool { return c.MinLagMs == 77 }},
			{"min.insync.replicas", "2", func(c *replica.TopicConfig) bool { return c.MinISR == 2 }},
			{"retention.bytes", "77", func(c *replica.TopicConfig) bool { return c.RetentionBytes == 77 }},
			{"retention.ms", "77", func(c *replica.TopicConfig) bool { return c.RetentionMs == 77 }},
			{"segment.bytes", "77", func(c *replica.TopicConfig) bool { return c.Log.SegmentBytes == 77 }},
			{"segment.jitter.ms", "77", func(c *replica.TopicConfig) bool { return c.Log.JitterMs == 77 }},
			{"segment.ms", "77", func(c *replica.TopicConfig) bool { return c.Log.SegmentMs == 77 }},
		} {
			if s.reached(b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Config()) {
				t.Errorf("%s already has the test value", s.name)
			}
			c.setConfig("t", s.name, s.value)
			b.awaitConfig("t", s.reached)
		}
	})
}

func TestRollsAreSpreadByDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, shortTimeouts)
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		awaitJitter := func(ms int64) {
			b.awaitConfig("t", func(c *replica.TopicConfig) bool { return c.Log.JitterMs == ms })
		}
		awaitJitter(60_000)
		c.setConfig("t", "segment.ms", "30000")
		awaitJitter(3_000)
		c.setConfig("t", "segment.ms", "3600000")
		awaitJitter(60_000)
		c.setConfig("t", "segment.jitter.ms", "1")
		awaitJitter(1)
	})
}

// Topic settings bound how early and how late a superseded record is removed.
func TestWhenRecordsAreCompacted(t *testing.T) {
	const hour = "3600000"
	for name, tt := range map[string]struct {
		settings []string
		first    time.Duration // timestamp of the first record, from now
		skew     time.Duration // added to all timestamps
		plain    bool          // the records have no timestamps, as those of old producers
		after    time.Duration // minimum lifetime; 0 means none
	}{
		"at once":               {settings: []string{"segment.bytes", "100"}},
		"min.compaction.lag.ms": {settings: []string{"segment.bytes", "100", "min.compaction.lag.ms", hour, "min.cleanable.dirty.ratio", "0"}, after: time.Hour},
		"min.compaction.lag.ms, without timestamps": {settings: []string{"segment.bytes", "100", "min.compaction.lag.ms", hour, "min.cleanable.dirty.ratio", "0"}, plain: true,
			after: time.Hour},
		"min.compaction.lag.ms, in an old format": {settings: []string{"segment.bytes", "100", "min.compaction.lag.ms", hour, "min.cleanable.dirty.ratio", "0",
			"message.format.version", "0.9.0"}, skew: -24 * time.Hour, after: time.Hour},
		"max.compaction.lag.ms":          {settings: []string{"max.compaction.lag.ms", hour}, after: time.Hour},
		"a timestamp of the future":      {settings: []string{"segment.bytes", "100", "message.timestamp.after.max.ms", "90000000"}, first: 24 * time.Hour},
		"min.cleanable.dirty.ratio of 1": {settings: []string{"segment.bytes", "100", "min.cleanable.dirty.ratio", "1"}, after: math.MaxInt64},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, Config{Cleaner: Cleaner{Every: time.Minute}})
				c.createTopic("t", 1, []int32{1})
				c.setConfig("t", append(tt.settings, "cleanup.policy", "compact")...)
				b := c.leader("t", 0)
				b.awaitConfig("t", func(c *replica.TopicConfig) bool { return c.Compacts })
				write := func(key string, when time.Time) {
					t.Helper()
					rec := record.Record{Timestamp: when.Add(tt.skew).UnixMilli(), Key: []byte(key), Value: []byte("v")}
					if tt.plain {
						rec.Timestamp = record.NoTimestamp
					}
					out, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{rec})
					if err != nil {
						t.Fatal(err)
					}
					if res := b.produce("t", 0, -1, time.Minute, out); res.Err != nil {
						t.Fatal(res.Err)
					}
				}
				write("a", time.Now().Add(tt.first))
				// The extra half minute keeps a cleaner run from falling between the two writes,
				// which would change the dirty ratio.
				time.Sleep(30*time.Minute + 30*time.Second)
				write("a", time.Now())
				write("b", time.Now())
				there := func() bool {
					got, err := b.read("t", 0, 0)
					if err != nil {
						t.Fatal(err)
					}
					_, ok := got[0]
					return ok
				}
				if tt.after > 0 {
					time.Sleep(min(tt.after, 2*time.Hour) - 31*time.Minute)
					if !there() {
						t.Fatal("the record was compacted too early")
					}
					if tt.after == math.MaxInt64 {
						return
					}
				}
				time.Sleep(35 * time.Minute) // the segment's second record may be this much newer
				if there() {
					t.Error("the record was not compacted")
				}
			})
		})
	}
}

// How far a timestamp may be from now, for each of the three settings.
func TestTimestampLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, shortTimeouts)
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		refused := func(when time.Duration) bool {
			res := b.produce("t", 0, -1, time.Minute, batchAt(t, time.Now().Add(when), 10))
			if res.Err != nil && (!errors.Is(res.Err, record.ErrInvalidTimestamp) || Code(res.Err) != 32) {
				t.Fatal(res.Err)
			}
			return res.Err != nil
		}
		for _, tt := range []struct {
			settings      []string
			before, after time.Duration // 0: any
		}{
			{nil, 0, time.Hour},
			{[]string{"message.timestamp.difference.max.ms", "60000"}, time.Minute, time.Minute},
			{[]string{"message.timestamp.before.max.ms", "120000"}, 2 * time.Minute, time.Minute},
			{[]string{"message.timestamp.after.max.ms", "180000"}, 2 * time.Minute, 3 * time.Minute},
			{[]string{"message.timestamp.type", "LogAppendTime"}, 0, 0},
		} {
			if tt.settings != nil {
				c.setConfig("t", tt.settings...)
			}
			synctest.Wait()
			for _, limit := range []time.Duration{-tt.before, tt.after} {
				if limit == 0 {
					if refused(-24*time.Hour) || tt.after == 0 && refused(24*time.Hour) {
						t.Errorf("%v: a day is refused", tt.settings)
					}
					continue
				}
				if refused(limit) || !refused(limit+limit/60) {
					t.Errorf("%v: the limit is not %v", tt.settings, limit)
				}
			}
		}
	})
}

// A topic's message.timestamp.type overrides the broker's default.
func TestTimestampTypeOfTheBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := shortTimeouts
		cfg.TimestampType = record.LogAppendTime
		c := newCluster(t, 1, cfg)
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		b.awaitConfig("t", func(c *replica.TopicConfig) bool { return c.TimestampType == record.LogAppendTime })
		c.setConfig("t", "message.timestamp.type", "CreateTime")
		b.awaitConfig("t", func(c *replica.TopicConfig) bool { return c.TimestampType == record.CreateTime })
	})
}
