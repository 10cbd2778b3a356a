package backup

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

func TestTopicRestore(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t).settings()
		c := start(t, 3, store)
		c.createTopic(orders, "max.message.bytes=765432")
		plain := c.produce(orders, 10)
		end := c.begin("slow", orders)
		quick := c.begin("quick", orders)(kgo.TryCommit)
		c.commit("billing", orders, offsets{1, 2, 3})
		point := c.backUp()
		c.commit("billing", orders, offsets{7, 8, 9})

		c.refuses("topic restore orders", "exists", "--as")
		c.refuses("topic restore unknown", "unknown", "point")
		c.refuses("topic restore orders --as no/slash", "no/slash")
		c.run("topic restore orders --as earlier --dry-run")
		c.refuses("topic describe earlier", "UNKNOWN_TOPIC")

		// The transaction is aborted in the copy, and stays open in the original.
		c.run("topic restore orders --as earlier --with-offsets --at " + point.Name)
		c.requireRecords("earlier", plain, quick)
		slow := end(kgo.TryCommit)
		c.requireRecords(orders, plain, slow, quick)
		c.requireCommitted("billing", "earlier", offsets{1, 2, 3})
		c.requireCommitted("billing", orders, offsets{7, 8, 9})
		c.run("topic restore orders --as unread --at " + point.Name)
		c.requireCommitted("billing", "unread", offsets{}) // they would count as lag
		copied := c.begin("slow", "earlier")(kgo.TryCommit)

		c.backUp()
		c.run("topic delete orders")
		c.backUp()
		c.run("topic restore orders")
		added := c.produce(orders, 2)
		c.requireRecords(orders, plain, slow, quick, added)
		c.requireCommitted("billing", orders, offsets{7, 8, 9})
		fixture.WantContains(t, c.run("config get topic orders"), "765432")

		c.backUp()
		c.destroy()
		restored := drill(t, store)
		restored.requireRecords(orders, plain, slow, quick, added)
		restored.requireRecords("earlier", plain, quick, copied)
	})
}

// Records that retention deleted can be restored, and are not deleted again at once.
func TestRestoredTopicOutlivesItsRetention(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := start(t, 1, newDirectory(t).settings())
		produceExpired := func(topic string) []*kgo.Record {
			c.createTopic(topic, "retention.ms=1000")
			return c.produce(topic, 5)
		}
		awaitExpiry := func(topic string) {
			eventually(t, func() error {
				if starts := c.starts(topic); starts != (offsets{5, 5, 5}) {
					return fmt.Errorf("%s starts at %v", topic, starts)
				}
				return nil
			})
		}
		c.run("config set broker all barnabas.retention.paused=true")
		expired := produceExpired(orders)
		point := c.backUp()
		c.run("cluster retention --resume --force")
		awaitExpiry(orders)

		c.run("topic restore orders --as recovered --at " + point.Name)
		produceExpired("witness")
		awaitExpiry("witness")
		c.requireRecords("recovered", expired)
	})
}

// A producer starts at sequence 0 in a topic that is new to it. Its batches must not be taken for
// duplicates of those that it wrote to the original topic.
func TestRunningProducerWritesToARestoredCopy(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := start(t, 1, newDirectory(t).settings())
		c.createTopic(orders)
		producer, original := c.client(kgo.StopProducerOnDataLossDetected()), newRecords(orders, 1, 100)
		must(t, producer.ProduceSync(limited(t), original...).FirstErr())
		c.backUp()
		c.run("topic restore orders --as copy")
		c.restart(nil) // rebuilds the producer state from the log
		added := newRecords("copy", 1, 100)
		must(t, producer.ProduceSync(limited(t), added...).FirstErr())
		c.requireRecords("copy", original, added)
	})
}
