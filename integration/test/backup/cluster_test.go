package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// properties are node settings.
type properties = map[string]string

var (
	// manualRounds leaves all rounds but the first to `backup create`.
	manualRounds = properties{"backup.interval.ms": "3600000"}
	// shortWindow makes recovery points expire, and their objects disappear, within seconds.
	shortWindow = properties{"backup.retention.ms": "1000", "backup.delete.delay.ms": "500"}
)

// cluster is a test cluster with an object store.
type cluster struct {
	*harness.Cluster
	t     *testing.T
	admin *kadm.Client
}

// prepare configures a cluster with short maintenance intervals. Later settings override earlier ones.
func prepare(t *testing.T, o harness.Options, settings ...properties) *cluster {
	t.Helper()
	o.Properties = properties{"backup.interval.ms": "300", "log.retention.check.interval.ms": "200", "log.cleaner.backoff.ms": "200",
		"group.initial.rebalance.delay.ms": "0"}
	for _, more := range settings {
		maps.Copy(o.Properties, more)
	}
	c := &cluster{Cluster: harness.Prepare(t, o), t: t}
	c.admin = kadm.NewClient(c.client())
	return c
}

func start(t *testing.T, nodes int, settings ...properties) *cluster {
	t.Helper()
	c := prepare(t, harness.Options{Nodes: nodes}, settings...)
	c.startNodes()
	return c
}

// startNodes starts the nodes that are not running.
func (c *cluster) startNodes() {
	c.t.Helper()
	for _, n := range c.Nodes {
		if !n.Alive() {
			n.Start()
		}
	}
	c.AwaitServing()
}

func (c *cluster) kill() {
	for _, n := range c.Nodes {
		n.Kill()
	}
}

// restart kills all nodes and starts them with changed settings.
func (c *cluster) restart(settings properties) {
	c.t.Helper()
	c.kill()
	for _, n := range c.Nodes {
		n.Configure(settings)
	}
	c.startNodes()
}

// destroy kills all nodes and erases their disks.
func (c *cluster) destroy() {
	c.t.Helper()
	c.kill()
	for _, n := range c.Nodes {
		must(c.t, vfs.RemoveAll(n.FS(), n.Property("log.dirs")))
	}
}

func (c *cluster) controller() *harness.Node { return c.Node(harness.Controller(c.t, c.Brokers())) }

func (c *cluster) clientOptions(opts ...kgo.Opt) []kgo.Opt {
	return slices.Concat(harness.ClientOptions(c.Brokers()), []kgo.Opt{
		c.Direct(), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.FetchMaxWait(100 * time.Millisecond), kgo.UnknownTopicRetries(-1), kgo.RequestRetries(1 << 20), kgo.RetryTimeout(harness.StartLimit),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
	}, opts)
}

func (c *cluster) client(opts ...kgo.Opt) *kgo.Client {
	return harness.Client(c.t, c.Brokers(), c.clientOptions(opts...)...)
}

// arguments returns the arguments of a command line that addresses this cluster.
func (c *cluster) arguments(line string) []string {
	return append(strings.Fields(line), "-b", c.Bootstrap())
}

// execute runs a command line: in this process if the cluster is virtual, and otherwise as the binary.
func (c *cluster) execute(line string, stdout, stderr io.Writer) error {
	if virtual.Of(c.t) != nil {
		return harness.CLIStreams(limited(c.t), "", stdout, stderr, c.arguments(line)...)
	}
	cmd := exec.CommandContext(limited(c.t), harness.Binary(c.t, false), c.arguments(line)...)
	cmd.Stdout, cmd.Stderr = stdout, stderr
	return cmd.Run()
}

// startUntil starts a command line, and returns it once its output matches every pattern.
func (c *cluster) startUntil(line string, patterns ...string) *harness.Command {
	c.t.Helper()
	command := harness.StartCLI(c.t, "", c.arguments(line)...)
	eventually(c.t, func() error { return match(command.Output(), patterns...) })
	return command
}

// try returns a command's standard output. The error includes both streams.
func (c *cluster) try(line string) (string, error) {
	var out, stderr bytes.Buffer
	err := c.execute(line, &out, &stderr)
	if err != nil {
		err = fmt.Errorf("barnabas %s: %w\n%s%s", line, err, &out, &stderr)
	}
	return out.String(), err
}

func (c *cluster) run(line string) string {
	c.t.Helper()
	out, err := c.try(line)
	must(c.t, err)
	return out
}

// refuses requires a command to fail with output that matches every pattern.
func (c *cluster) refuses(line string, patterns ...string) {
	c.t.Helper()
	var out bytes.Buffer
	err := c.execute(line, &out, &out)
	c.t.Logf("$ barnabas %s\n%s", line, &out)
	if err == nil {
		c.t.Fatalf("barnabas %s succeeded", line)
	}
	if err := match(out.String(), patterns...); err != nil {
		c.t.Errorf("barnabas %s: %v", line, err)
	}
}

// call runs a backup or restore command and decodes its result.
func (c *cluster) call(line string) (resp backupapi.Response) {
	c.t.Helper()
	must(c.t, json.Unmarshal([]byte(c.run(line+" -o json")), &resp))
	return resp
}

// backUp returns a complete point with everything acknowledged so far. It retries, because
// partitions may still be electing leaders after a fault.
func (c *cluster) backUp() backupapi.Point {
	c.t.Helper()
	var resp backupapi.Response
	eventually(c.t, func() error {
		out, err := c.try("backup create -o json")
		if err != nil {
			c.t.Log(err)
			return err
		}
		if must(c.t, json.Unmarshal([]byte(out), &resp)); resp.Point == nil || resp.Point.Partial {
			return fmt.Errorf("no complete point: %s", out)
		}
		return nil
	})
	return *resp.Point
}

// completePoints returns the complete recovery points, oldest first.
func (c *cluster) completePoints() []backupapi.Point {
	c.t.Helper()
	return slices.DeleteFunc(c.call("backup list").Points, func(p backupapi.Point) bool { return p.Partial })
}

func (c *cluster) takeOver() backupapi.Point {
	c.t.Helper()
	return c.call("cluster restore --take-over").Restore.Point
}

// drill restores the newest complete point onto a new node.
func drill(t *testing.T, store properties) *cluster {
	t.Helper()
	c := start(t, 1, store)
	c.run("cluster restore --drill")
	return c
}

// awaitStatus waits until the status on the first running node satisfies a condition.
func (c *cluster) awaitStatus(want string, ok func(backupapi.Status) bool) (s backupapi.Status) {
	c.t.Helper()
	n := c.Nodes[slices.IndexFunc(c.Nodes, (*harness.Node).Alive)]
	eventually(c.t, func() error {
		s = backupapi.Status{}
		text := fixture.AdminText(c.t, n.Admin, "/v1/backups/status")
		if json.Unmarshal([]byte(text), &s) != nil || s.State == "" || !ok(s) {
			return fmt.Errorf("the backup status is %s, want %s", text, want)
		}
		return nil
	})
	return s
}

func (c *cluster) awaitState(want backupapi.State) {
	c.t.Helper()
	c.awaitStatus(string(want), func(s backupapi.Status) bool { return s.State == want })
}

// awaitError waits until the status has an error that matches every pattern.
func (c *cluster) awaitError(patterns ...string) {
	c.t.Helper()
	c.t.Log(c.awaitStatus(fmt.Sprintf("an error with %q", patterns), func(s backupapi.Status) bool { return match(s.Error, patterns...) == nil }).Error)
}

// awaitRound waits until a scheduled round has backed up everything acknowledged so far.
func (c *cluster) awaitRound() backupapi.Status {
	c.t.Helper()
	now := time.Now()
	return c.awaitStatus("a round after "+now.Format(time.RFC3339Nano), func(s backupapi.Status) bool { return s.CurrentAt.After(now) && s.Error == "" })
}

func match(text string, patterns ...string) error {
	for _, p := range patterns {
		if !regexp.MustCompile(p).MatchString(text) {
			return fmt.Errorf("no match for %q in:\n%s", p, text)
		}
	}
	return nil
}

func eventually(t *testing.T, check func() error) {
	t.Helper()
	testtool.Eventually(t, harness.StartLimit, check)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
