package operations

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// An operator deletes old records and aborts a transaction by one command each. The transaction's
// producer is fenced.
func TestTrimAndAbort(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{})
		harness.CreateTopic(t, c.Brokers(), "orders", 1, 1, nil)
		run := func(args ...string) string {
			t.Helper()
			out, err := fixture.RunCLI(t, "", append(args, "-b", c.Bootstrap())...)
			if err != nil {
				t.Fatalf("barnabas %v: %v\n%s", args, err, out)
			}
			return out
		}
		copier := harness.Client(t, c.Brokers(), kgo.TransactionalID("copier"), kgo.DefaultProduceTopic("orders"))
		if err := copier.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := copier.ProduceSync(t.Context(), kgo.StringRecord("one")).FirstErr(); err != nil {
			t.Fatal(err)
		}
		fixture.WantContains(t, run("txn", "list", "--open"), "copier")
		fixture.WantContains(t, run("txn", "describe", "copier"), "Ongoing", "orders")
		run("txn", "abort", "copier")
		if open := run("txn", "list", "--open"); strings.Contains(open, "copier") {
			t.Errorf("the transaction is still open:\n%s", open)
		}
		if err := copier.EndTransaction(t.Context(), kgo.TryCommit); err == nil {
			t.Error("an aborted transaction is committed")
		}
		fixture.WantContains(t, run("topic", "trim", "orders", "--to", "48h"), "orders")
		admin := kadm.NewClient(harness.Client(t, c.Brokers()))
		start := func() int64 {
			t.Helper()
			starts, err := admin.ListStartOffsets(t.Context(), "orders")
			if err != nil {
				t.Fatal(err)
			}
			o, _ := starts.Lookup("orders", 0)
			return o.Offset
		}
		if at := start(); at != 0 {
			t.Errorf("recent records were deleted: the log starts at %d", at)
		}
		run("topic", "trim", "orders", "--to", "latest")
		if at := start(); at != 2 { // a record and its marker
			t.Errorf("the log starts at %d, want 2", at)
		}
	})
}

// Without --group, `consume --zookeeper` reports that it joins the default group. The next member
// resumes from its offset.
func TestDefaultGroup(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{})
		harness.CreateTopic(t, c.Brokers(), "orders", 1, 1, nil)
		if out, err := fixture.RunCLI(t, "apples\npears\n", "produce", "--topic", "orders", "-b", c.Bootstrap()); err != nil {
			t.Fatal(err, out)
		}
		consume := []string{"consume", "--topic", "orders", "--zookeeper", c.ZooKeeper(), "--from-beginning", "--count", "1"}
		if out, err := fixture.RunCLI(t, "", consume...); err != nil || !strings.HasPrefix(out, `no --group given; joining the group "default"`) || !strings.Contains(out, "apples\n") {
			t.Errorf("without a group: %v\n%s", err, out)
		}
		if out, err := fixture.RunCLI(t, "", append(consume, "--group", "default")...); err != nil || !strings.Contains(out, "pears\n") {
			t.Errorf("the next member: %v\n%s", err, out)
		}
	})
}

// Subcommands that use the admin port discover it from -b. For doctor, this works without a quorum.
func TestSubcommandsDiscoverAdminPort(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), "orders", 1, 3, nil)
		for _, args := range [][]string{
			{"group", "reset-offsets", "readers", "--topic", "orders", "--to", "earliest"}, {"cluster", "backup", filepath.Join(t.TempDir(), "backup")},
			{"group", "explain", "readers"}, {"cluster", "token"}, {"cluster", "level"},
		} {
			if out, err := fixture.RunCLI(t, "", append(args, "-b", c.Node(2).Kafka)...); err != nil {
				t.Errorf("%q: %v\n%s", args, err, out)
			}
		}
		c.Node(1).Kill()
		c.Node(2).Kill()
		if out, err := fixture.RunCLI(t, "", "cluster", "doctor", "-b", c.Bootstrap()); !strings.Contains(out, "1 of 3 voters reachable") {
			t.Errorf("without a quorum: %v\n%s", err, out)
		}
	})
}
