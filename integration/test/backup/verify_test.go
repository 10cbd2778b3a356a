package backup

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
)

func TestVerifyNamesAndRepairsBadObjects(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t)
		c := start(t, 1, store.settings(), manualRounds)
		c.createTopic(orders)
		written := c.produce(orders, 10)
		c.backUp()
		for _, fault := range []struct {
			kind   string
			inject func(*kgo.Record) func()
		}{{backupapi.Corrupt, store.corrupt}, {backupapi.Missing, store.remove}} {
			var names []string
			for path := range store.holding(written[0]) {
				names = append(names, regexp.QuoteMeta(filepath.Base(path)))
			}
			fault.inject(written[0])
			c.refuses("backup verify", fault.kind, orders, strings.Join(names, "|"), "--repair")
			c.refuses("backup verify --repair", fault.kind) // the verified point stays defective
			c.backUp()
			c.run("backup verify")
		}
		c.destroy()

		// A restore reports a corrupt object instead of serving it.
		undo := store.corrupt(written[0])
		restored := start(t, 1, store.settings())
		command := restored.startUntil("cluster restore --drill", "orders-0", "corrupt")
		undo()
		if err := command.Wait(); err != nil {
			t.Fatal(err, command.Output())
		}
		restored.requireRecords(orders, written)
	})
}
