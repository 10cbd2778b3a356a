package operations

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
)

// awaitChanges waits until a node's history is exactly want, with the oldest change first.
func awaitChanges(t *testing.T, n *harness.Node, want []string) {
	t.Helper()
	fixture.Retry(t, func(context.Context) error {
		out, err := fixture.RunCLI(t, "", "cluster", "changes", "-o", "json", "-a", n.Admin)
		if err != nil {
			return err
		}
		var got adminapi.Changes
		if err := json.Unmarshal([]byte(out), &got); err != nil {
			return err
		}
		var lines []string
		for _, c := range slices.Backward(got.Changes) {
			if c.Principal != "User:ANONYMOUS" || c.Address == "" || c.Time.IsZero() {
				return fmt.Errorf("%+v lacks its author or time", c)
			}
			lines = append(lines, fmt.Sprintf("%s %s %s: %s", c.Port, c.Action, c.Subject(), c.Values[:min(len(c.Values), 1)]))
		}
		if !slices.Equal(lines, want) {
			return fmt.Errorf("got\n%s\nwant\n%s", strings.Join(lines, "\n"), strings.Join(want, "\n"))
		}
		return nil
	})
}

// Each change is in every node's history and in one node's log, also after the loss of a node and a restart of all.
func TestHistoryOfChanges(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Properties: map[string]string{"log.segment.delete.delay.ms": "3600000"}})
		var want []string
		run := func(input, line string, entries ...string) {
			t.Helper()
			if out, err := fixture.RunCLI(t, input, strings.Fields(line)...); err != nil {
				t.Fatalf("%s: %v: %s", line, err, out)
			}
			want = append(want, entries...)
		}
		kafka := " -b " + c.Bootstrap()
		commit := func(client *kgo.Client, group string, offset int64) {
			t.Helper()
			var offsets kadm.Offsets
			offsets.AddOffset("t", 0, offset, -1)
			if err := kadm.NewClient(client).CommitAllOffsets(t.Context(), group, offsets); err != nil {
				t.Fatal(err)
			}
		}

		run("", "topic create t -p 1"+kafka, "kafka create topic topic t: partitions: (none) -> 1")
		run("", "config set topic t retention.ms=6000000"+kafka, "kafka alter settings topic t: retention.ms: (none) -> 6000000")
		run("", "config set topic t retention.ms=6000000"+kafka)
		session := fixture.DialZK(t, c.Node(2).ZooKeeper)
		_, configErr := session.Set("/config/topics/t", []byte(`{"version":1,"config":{"retention.ms":"7000000"}}`), -1)
		_, appErr := session.Create("/app", nil, 0, zk.WorldACL(zk.PermAll))
		if err := errors.Join(configErr, appErr); err != nil {
			t.Fatal(err)
		}
		session.Close()
		want = append(want, "zookeeper alter settings topic t: retention.ms: 6000000 -> 7000000")
		run("hunter2\n", "user set <b>"+kafka, "kafka alter credentials user <b>: SCRAM-SHA-256: (none) -> [hidden]",
			"kafka alter credentials user <b>: SCRAM-SHA-512: (none) -> [hidden]")
		run("", "quota set producer_byte_rate=9 --client-id c"+kafka, "kafka alter quotas quota client-id=c: producer_byte_rate: (none) -> 9")
		run("a\nb\nc\nd\n", "produce -t t"+kafka)
		member := harness.Client(t, c.Brokers(), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
		for read := 0; read < 4; {
			read += member.PollFetches(t.Context()).NumRecords()
		}
		if err := member.CommitUncommittedOffsets(t.Context()); err != nil {
			t.Fatal(err)
		}
		polled := make(chan struct{})
		go func() {
			defer close(polled)
			for t.Context().Err() == nil && !member.PollFetches(t.Context()).IsClientClosed() {
			}
		}()
		run("", "group reset-offsets g -t t --to 1 --live"+kafka, "kafka reset running group group g, topic t: partition 0: 4 -> 1")
		member.Close()
		<-polled

		// Tools with other client IDs are recognized by what they commit.
		commit(harness.Client(t, c.Brokers()), "g", 2)
		commit(harness.Client(t, c.Brokers()), "g", 3)
		want = append(want, "kafka reset offsets group g, topic t: partition 0: 1 -> 2", "kafka reset offsets group g, topic t: partition 0: 2 -> 3")
		standalone := harness.Client(t, c.Brokers())
		for _, offset := range []int64{1, 3, 2} {
			commit(standalone, "standalone", offset)
		}
		commit(harness.Client(t, c.Brokers()), "standalone", 3)
		commit(harness.Client(t, c.Brokers()), "standalone", 1)
		want = append(want, "kafka reset offsets group standalone, topic t: partition 0: 3 -> 1")
		run("", "group reset-offsets standalone -t t --to latest"+kafka, "kafka reset offsets group standalone, topic t: partition 0: 1 -> 4")

		run("", "topic trim t --to 2"+kafka, "kafka trim topic t: partition 0: 0 -> 2")
		run("", "topic trim t --to 2"+kafka)
		run("", "topic create u -p 1"+kafka, "kafka create topic topic u: partitions: (none) -> 1")
		run("", "topic delete u"+kafka, "kafka delete topic topic u: partitions: 1 -> (none)")
		run("", "topic undelete u -a "+c.Node(3).Admin, "admin undelete topic topic u: partitions: (none) -> 1")
		run("", "cluster certify -a "+c.Node(1).Admin, "admin rotate certificates cluster: ")
		awaitChanges(t, c.Node(1), want)

		for path, text := range map[string]string{
			"/topics/t": "retention.ms: 6000000 -&gt; 7000000", "/groups/g": "partition 0: 1 -&gt; 2", "/changes": "user &lt;b&gt;",
			"/brokers/1": "No change was found",
		} {
			fixture.WantContains(t, fixture.AdminText(t, c.Node(1).Admin, path), text)
		}
		table := fixture.AwaitCLI(t, "trim", "cluster", "changes", "--resource", "topic:t", "--since", "1h", "--limit", "1", "-a", c.Node(1).Admin)
		fixture.WantContains(t, table, "partition 0: 0 -> 2", "omits 8 earlier changes")

		wantLogged := func(lines int) {
			t.Helper()
			logged := 0
			for _, n := range c.Nodes {
				logged += n.Logged("administrative change")
			}
			if logged != lines {
				t.Errorf("%d log lines, want %d", logged, lines)
			}
		}
		wantLogged(len(want))

		c.Node(1).Kill()
		awaitChanges(t, c.Node(2), want)
		c.Node(2).Kill()
		c.Node(3).Kill()
		for _, n := range c.Nodes {
			n.Start()
		}
		c.AwaitServing()
		for _, n := range c.Nodes {
			awaitChanges(t, n, want)
		}
		wantLogged(0) // each run has its own log, and a replay adds nothing to that
	})
}
