package backup

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// One corrupt block costs only its own offsets, although it has the markers of earlier transactions.
func TestRestoreSkipsOnlyTheCorruptBlock(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t)
		lost := start(t, 3)
		lost.createTopic(orders)
		write := func(n int) []*kgo.Record {
			return lost.send(slices.DeleteFunc(newRecords(orders, n, 10_000), func(r *kgo.Record) bool { return r.Partition != 0 }))
		}
		endCommitted, endAborted := lost.begin("committed", orders), lost.begin("aborted", orders)
		early := write(150)
		committed := endCommitted(kgo.TryCommit)
		endAborted(kgo.TryAbort)
		late := write(800) // enough for a segment object
		lost.begin("committed", orders)(kgo.TryAbort)
		next := lost.begin("aborted", orders)(kgo.TryCommit)
		lost.restart(store.settings())
		lost.backUp()
		lost.destroy()
		store.corrupt(late[0])

		c := start(t, 3, store.settings())
		c.startUntil("cluster restore --take-over", `orders-0.*offsets \d+ to \d+.*--skip-corrupt`).Interrupt()
		skipped := c.call("cluster restore --take-over --skip-corrupt").Restore.Skipped
		if len(skipped) != 1 || skipped[0].Partition != 0 || skipped[0].Last-skipped[0].First > 110 || skipped[0].AbortedTransactions > 0 {
			t.Fatalf("skipped %+v, want one block", skipped)
		}
		intact := slices.DeleteFunc(slices.Concat(early, late), func(r *kgo.Record) bool { return skipped[0].First <= r.Offset && r.Offset <= skipped[0].Last })
		c.requireRecords(orders, committed, intact, next)
		c.backUp()
		c.run("backup verify") // the new point does not refer to the corrupt object
		c.Node(int(harness.AwaitInSync(t, c.Brokers(), orders)[orders].Partitions[0].Leader)).Kill()
		c.requireRecords(orders, committed, intact, next)
	})
}

// The restored log ends in a batch without records, which must not keep a reader waiting.
func TestTopicRestoreSkipsItsLastBlock(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t)
		c := start(t, 1, store.settings())
		c.createTopic(orders)
		c.send([]*kgo.Record{{Topic: orders, Value: []byte("intact")}})
		c.backUp()
		last := c.send(newRecords(orders, 1, 100)[:1])
		point := c.backUp()
		c.run("topic delete orders")
		store.corrupt(last[0])
		must(t, match(c.run("topic restore orders --skip-corrupt --at "+point.Name), "skipped offsets [01] to 1 of orders-0"))
		c.run("consume --topic orders --from-beginning --exit-at-end")
	})
}
