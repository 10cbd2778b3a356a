package backup

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// librdkafka's 0077_compaction writes a few keys repeatedly between two runs of filler, and expects
// only their last records soon afterwards. Here the next scheduled point is an hour away.
func TestDueCompactionRequestsAPoint(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t)
		c := start(t, 1, store.settings(), manualRounds)
		c.createTopic(orders, "cleanup.policy=compact", "segment.bytes=10000", "min.cleanable.dirty.ratio=0.01")
		c.backUp()
		producer := c.client()
		write := func(key string, size, times int) (written []*kgo.Record) {
			for range times {
				r := newRecords(orders, 1, size)[0]
				r.Key = []byte(key)
				if size == 0 {
					r.Value = nil
				}
				must(t, producer.ProduceSync(limited(t), r).FirstErr())
				written = append(written, r)
			}
			return written
		}
		write("filler", 1000, 20)
		write("deleted", 100, 9)
		tombstone, updates := write("deleted", 0, 1), write("updated", 100, 10)
		write("filler", 1000, 20)

		c.replica(orders, 0).awaitGone(updates[8])
		if got := c.read(orders)[0]; describe(got[0]) != describe(tombstone[0]) || describe(got[1]) != describe(updates[9]) {
			t.Errorf("the log begins with %s and %s", describe(got[0]), describe(got[1]))
		}
		if len(store.holding(updates[8])) == 0 {
			t.Error("a record was compacted before it was backed up")
		}
	})
}
