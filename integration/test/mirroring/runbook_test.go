package mirroring

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// TestRunbook runs the commands of the guide's runbook, with only the addresses replaced.
func TestRunbook(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		east, west := start(t, harness.Options{}), start(t, harness.Options{Nodes: 3})
		guide, err := os.ReadFile(filepath.Join(testtool.Root(t), "docs/guide/mirroring.md"))
		must(t, err)
		addresses := strings.NewReplacer("east1:9092", east.addr, "east2:9092", east.addr, "west1:9092", west.addr, "west2:9092", west.addr,
			"east1:8080", east.Nodes[0].Admin, "west1:8080", west.Nodes[0].Admin)
		follow := func(heading string) (output string) {
			t.Helper()
			block := regexp.MustCompile("(?s)### " + heading + "\n.*?```sh\n(.*?)```").FindSubmatch(guide)[1]
			for line := range strings.Lines(addresses.Replace(string(block))) {
				out, err := barnabas(t, strings.Fields(line)[1:]...)
				t.Logf("$ %s%s", line, out)
				must(t, err)
				output += out
			}
			return output
		}

		east.run("topic create orders --partitions 2")
		east.produce("orders", "a", 10)
		follow("Prepare")
		west.awaitEnd("from-east", "orders", 0, 10)
		if out := east.run("mirror create loop --failback --dry-run --from " + west.addr); !strings.Contains(out, "itself a read-only copy") {
			t.Fatal("a failback before the failover would take over the primary")
		}

		controller := west.Node(harness.Controller(t, west.Brokers()))
		controller.Kill()
		east.commit("billing", "orders", 7)
		west.awaitOffset("billing", "orders", 7)
		controller.Start()
		west.AwaitServing()

		open := east.newClient(kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Minute))
		must(t, open.BeginTransaction())
		must(t, open.ProduceSync(east.ctx(), records("orders", "uncommitted", 2)...).FirstErr())
		west.awaitEnd("from-east", "orders", 0, 12)
		west.fails("mirror promote from-east --dry-run --quiet-period 10ms", "a transaction is open")
		west.run("mirror pause from-east")
		east.Nodes[0].Stop() // ends the fetches that were under way
		east.Nodes[0].Start()
		east.AwaitServing()
		east.produce("orders", "lost", 3)
		east.commit("east-only", "orders", 15)
		east.Nodes[0].Kill()

		if out := follow("Fail over"); !regexp.MustCompile(`orders +0 +12 +\S+ +\S+ +1\n`).MatchString(out) {
			t.Fatal("the report lacks the aborted transaction")
		}
		west.produce("orders", "b", 5)
		if got := west.read("orders", 11)[10]; !strings.Contains(got, "=b0") {
			t.Fatalf("after the aborted transaction comes %s", got)
		}
		west.commit("billing", "orders", 16)

		east.Nodes[0].Start()
		east.AwaitServing()
		if out := west.run("mirror create backwards --failback --dry-run --from " + east.addr); !strings.Contains(out, "older data") {
			t.Fatal("a failback in the wrong direction would set the new records aside")
		}
		follow("Fail back")
		dir := east.await("mirror describe from-west", `Set aside: orders-0: 3 records at offsets 12 to 14, on broker 1 in (.*)`)[1]
		if out, err := barnabas(t, "log", "dump", east.Nodes[0].RealCopy(dir), "--records"); err != nil || strings.Count(out, "\n") != 3 || !strings.Contains(out, "lost2") {
			t.Fatalf("records set aside: %v\n%s", err, out)
		}
		east.awaitOffset("east-only", "orders", 12)

		follow("Switch back")
		east.awaitOffset("billing", "orders", 16)
		east.produce("orders", "c", 4)
		west.awaitEnd("from-east", "orders", 0, 22)
		sameRecords(east, west, "orders", 19)
		if out := west.run("mirror describe from-east"); strings.Contains(out, "Set aside") {
			t.Error("a planned switch set records aside")
		}
	})
}
