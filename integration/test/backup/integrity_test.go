package backup

import (
	"errors"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// A lost object is replaced without an operator, and eviction resumes afterwards.
func TestLostTieredObjectIsUploadedAgain(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t)
		c := start(t, 1, store.settings())
		c.createTopic(orders, tiered...)
		evicted := c.fillTiered(orders)
		c.run("config set topic orders local.retention.bytes=1000000000")
		local := c.send(newRecords(orders, 30, 5000))
		c.backUp()
		middle := local[len(local)/2]
		store.remove(middle)
		eventually(t, func() error {
			if len(store.holding(middle)) == 0 {
				return errors.New("the record is in no object")
			}
			return nil
		})
		c.awaitRound()
		c.run("config set topic orders local.retention.bytes=1")
		c.replica(orders, middle.Partition).awaitGone(middle)
		c.requireRecords(orders, evicted, local)

		putBack := store.remove(evicted[0])
		c.awaitError("orders-0", "no broker has")
		c.refuses("backup create", "cannot be fully restored")
		putBack()
		c.awaitRound()
	})
}
