package backup

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// Transactions keep their outcome in a topic that was deleted meanwhile, and in its next backup.
func TestUndeleteKeepsTransactionsWhole(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := start(t, 1, newDirectory(t).settings())
		c.createTopic(orders, "file.delete.delay.ms=3600000")
		endCommitted, endAborted, endLate := c.begin("committed", orders), c.begin("aborted", orders), c.begin("late", orders)
		c.run("topic delete orders")
		committed := endCommitted(kgo.TryCommit)
		endAborted(kgo.TryAbort)
		c.restart(nil)
		c.run("topic undelete orders")
		c.begin("committed", orders)(kgo.TryAbort)
		next := c.begin("aborted", orders)(kgo.TryCommit)
		late := endLate(kgo.TryCommit)
		c.requireRecords(orders, committed, late, next)
		c.backUp()
		c.run("topic restore orders --as copy")
		c.requireRecords("copy", committed, late, next)
	})
}
