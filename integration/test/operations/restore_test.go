package operations

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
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
