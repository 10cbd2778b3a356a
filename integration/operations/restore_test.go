package operations

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// operator runs command lines against a node.
type operator struct {
	t *testing.T
	n *harness.Node
}

func (o operator) check(succeeds bool, input, line, want string) error {
	out, err := fixture.RunCLI(o.t, input, append(strings.Fields(line), "-b", o.n.Kafka)...)
	if (err == nil) != succeeds || !strings.Contains(out, want) {
		return errors.Join(fmt.Errorf("%s: want %q, got: %s", line, want, out), err)
	}
	return nil
}

func (o operator) run(input, line, want string) {
	o.t.Helper()
	if err := o.check(true, input, line, want); err != nil {
		o.t.Fatal(err)
	}
}

func (o operator) refused(line, want string) {
	o.t.Helper()
	if err := o.check(false, "", line, want); err != nil {
		o.t.Fatal(err)
	}
}

func (o operator) await(line, want string) {
	o.t.Helper()
	testtool.Eventually(o.t, harness.StartLimit, func() error { return o.check(true, "", line, want) })
}

func TestTopicUndelete(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Properties: map[string]string{"log.segment.delete.delay.ms": "3600000"}})
		o := operator{t, c.Node(1)}
		o.run("", "topic create orders -p 1 --config retention.ms=987654321", "created")
		o.run("first\nsecond\n", "produce -t orders", "")
		o.run("", "consume -t orders -g g --from-beginning -n 1", "first")
		o.run("", "topic delete orders", "deleted")
		o.run("", "topic create orders -p 2", "created")
		o.n.Kill()
		o.n.Start()
		c.AwaitServing()
		o.await("topic undelete", "orders")
		o.refused("topic undelete other", "delete delay")
		o.refused("topic undelete orders", "--replace")
		o.refused("topic undelete orders --dry-run", "--replace")
		o.run("", "topic undelete orders --replace --dry-run", "would undelete orders with 1 partition and 1 group offset, deleting the topic")
		o.run("", "topic undelete orders --replace", "1 partition and 1 group offset")
		o.run("", "topic describe orders", "987654321")
		o.run("", "consume -t orders -g g --from-beginning -n 1", "second")
		o.run("", "topic delete orders", "deleted")
		o.refused("topic undelete orders", "--id")
	})
}

func TestRestoreLowersOffsetsAndPausesRetention(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Joined: true, Properties: map[string]string{"log.retention.check.interval.ms": "100"}})
	o := operator{t, c.Node(1)}
	backup, data := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "data")
	o.run("", "topic create t -p 1", "created")
	o.run("a\nb\n", "produce -t t", "")
	o.run("", "consume -t t -g g --from-beginning -n 2", "a\nb\n")
	o.run("", "config set topic t retention.ms=1", "")
	o.run("", "cluster backup "+backup, "wrote")
	o.n.Kill()
	runRecover(t, data, "--from", backup, "--yes")
	o.n.Configure(map[string]string{"log.dirs": data, "barnabas.replace": "true"})
	o.n.Start()
	c.AwaitServing()
	o.await("cluster retention", "paused")
	o.refused("cluster retention --resume", "unavailable partitions")
	admin := kadm.NewClient(harness.Client(t, c.Brokers()))
	testtool.Eventually(t, harness.StartLimit, func() error {
		_, err := admin.ElectLeaders(t.Context(), kadm.ElectLiveReplica, nil)
		return err
	})
	o.run("first\nsecond\nthird\n", "produce -t t", "")
	if out, _ := fixture.RunCLI(t, "", "cluster", "doctor", "-a", o.n.Admin); !strings.Contains(out, "t-0 from 2 to 0") || !strings.Contains(out, "are paused") {
		t.Errorf("doctor: %s", out)
	}
	o.run("", "consume -t t -g g -n 1", "first")

	// A consumer that ran through the restore commits its old position again.
	stale := kadm.Offsets{}
	stale.AddOffset("t", 0, 2, 0)
	if err := admin.CommitAllOffsets(t.Context(), "stale", stale); err != nil {
		t.Fatal(err)
	}
	o.run("", "consume -t t -g stale -n 1", "continuing at offset 0 instead of 2")
	o.run("", "consume -t t -g stale -n 1", "second")

	o.run("", "cluster retention", "retention.ms is 1")
	o.run("", "cluster retention --resume", "are running")
	o.await("cluster retention", "no topic has records to delete")
}
