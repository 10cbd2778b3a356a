package mirroring

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

func TestDeletingAMirrorKeepsItsTopics(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		from, to := start(t, harness.Options{}), start(t, harness.Options{})
		from.run("topic create --partitions 1 orders")
		from.produce("orders", "a", 5)
		to.run("mirror create east --from " + from.addr)
		to.awaitEnd("east", "orders", 0, 5)
		to.run("mirror promote east --quiet-period 10ms")

		to.run("mirror delete east --dry-run")
		if list := to.run("mirror list"); !strings.Contains(list, "east") {
			t.Errorf("a dry run deleted the mirror:\n%s", list)
		}
		to.run("mirror delete east")
		if list := to.run("mirror list"); strings.Contains(list, "east") {
			t.Errorf("the mirror still exists:\n%s", list)
		}
		sameRecords(from, to, "orders", 5)
	})
}
