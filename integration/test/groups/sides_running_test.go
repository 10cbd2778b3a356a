package groups

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// These tests cover what the commands say about a group with separate sides while its members run.

// separateAt gives group g separate sides with these offsets in t-0. Its Kafka side must have no members.
func (c sidesCluster) separateAt(zooKeeper string, kafka int64) {
	c.t.Helper()
	c.run(true, "config set group g legacy.sides=separate")
	c.saveProgress(zooKeeper)
	time.Sleep(time.Millisecond) // the Kafka side has the later commit
	commitAt(c.t, admin(c.t, c.Brokers()), "g", "t", map[int32]int64{0: kafka}, "")
}

// register adds a ZooKeeper-based member to group g. It neither claims nor commits.
func (c sidesCluster) register(pattern, subscription string) (leave func()) {
	c.t.Helper()
	const path = "/consumers/g/ids/g_host-1"
	registration := fmt.Sprintf(`{"version":1,"subscription":{%q:1},"pattern":%q,"timestamp":"1"}`, subscription, pattern)
	createNode(c.t, c.conn, "/consumers/g/ids", nil, 0)
	createNode(c.t, c.conn, path, []byte(registration), zk.FlagEphemeral)
	return func() {
		if err := c.conn.Delete(path, -1); err != nil {
			c.t.Fatal(err)
		}
	}
}

// join adds a Kafka-protocol member to group g, and waits for its assignment. It does not commit.
func (c sidesCluster) join(topic string, options ...kgo.Opt) (leave func()) {
	c.t.Helper()
	options = append(options, kgo.ConsumerGroup("g"), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	member := harness.Client(c.t, c.Brokers(), options...)
	testtool.Eventually(c.t, time.Minute, func() error {
		described := c.run(true, "group describe g")
		kafkaSide, _, _ := strings.Cut(described, "ZooKeeper side")
		if !strings.Contains(kafkaSide, topic+"(0)") {
			return fmt.Errorf("the member has no partition:\n%s", described)
		}
		return nil
	})
	return member.LeaveGroup
}

// runWithout runs a command that must succeed, and whose output must not contain text.
func (c sidesCluster) runWithout(command, text string) {
	c.t.Helper()
	out := c.run(true, command)
	if strings.Contains(out, text) {
		c.t.Errorf("%s says %q:\n%s", command, text, out)
	}
}

func TestJoinNeedsOffsetsIfTheRunningSideIsAhead(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startSidesCluster(t)
		c.separateAt("90", 10)
		leave := c.register("static", "t")
		for _, command := range []string{"join-sides g --yes", "join-sides g --dry-run", "move g --to new --join-sides --wait 1s"} {
			c.run(false, "group "+command, `t +0 +90 +10`, "ZooKeeper side of group g has running members and is ahead in 1 partition",
				"add --offsets zookeeper")
		}
		c.wantOffsets("90", 10)

		var stdout bytes.Buffer
		refusal := harness.CLIStreams(t.Context(), "", &stdout, io.Discard, "group", "join-sides", "g", "-o", "json", "-b", c.Bootstrap())
		var report struct {
			Joined     bool
			Partitions []struct{ ZooKeeper, Kafka int64 }
		}
		err := json.Unmarshal(stdout.Bytes(), &report)
		if refusal == nil || err != nil || fmt.Sprint(report) != "{false [{90 10}]}" {
			t.Errorf("the refusal is %v, and its report %s (%v)", refusal, &stdout, err)
		}

		c.run(true, "group join-sides g --offsets kafka --dry-run", "warning: the running members of the ZooKeeper side")
		c.runWithout("group join-sides g --offsets zookeeper", "warning")
		c.wantOffsets("90", 90)
		leave()

		c.separateAt("10", 90)
		leave = c.join("t")
		c.run(false, "group join-sides g", "Kafka side of group g has running members", "add --offsets kafka")
		c.run(true, "group join-sides g --offsets lower --dry-run", "warning: the running members of the Kafka side")
		c.wantOffsets("10", 90)
		leave()
		c.runWithout("group join-sides g", "warning")
		c.wantOffsets("10", 10)
	})
}

// A high-level consumer with offsets.storage=kafka registers in ZooKeeper, where only its old offsets remain.
func TestJoinDoesNotRewindAZooKeeperBasedMemberThatCommitsToKafka(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startSidesCluster(t)
		c.separateAt("10", 90)
		c.join("t")() // a trial with a new consumer does not show who commits now
		c.register("static", "t")
		for _, command := range []string{"join-sides g --yes", "move g --to new --join-sides --wait 1s"} {
			c.run(false, "group "+command, "Kafka side of group g is ahead in 1 partition", "add --offsets kafka if")
		}
		c.wantOffsets("10", 90)
		c.run(true, "group join-sides g --offsets zookeeper --dry-run", "warning: running members that have offsets.storage=kafka")
		c.runWithout("group join-sides g --offsets kafka", "warning")
		c.wantOffsets("90", 90)
	})
}

func TestJoinNeedsNoOffsetsUnlessTheRunningSideIsAhead(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startSidesCluster(t)
		harness.CreateTopic(t, c.Brokers(), "other", 1, 1, nil)
		for _, test := range []struct {
			running   string
			zooKeeper string
			kafka     int64
		}{
			{"neither", "10", 90}, {"zookeeper", "10", 10}, {"kafka", "90", 10}, {"kafka", "10", 10}, {"neither", "90", 10},
			{"zookeeper", "10", 90}, // the znode is written after the Kafka commit
		} {
			t.Logf("%+v", test)
			c.separateAt(test.zooKeeper, test.kafka)
			leave := func() {}
			switch test.running {
			case "zookeeper":
				leave = c.register("static", "t")
				c.saveProgress(test.zooKeeper)
			case "kafka":
				leave = c.join("t")
			}
			c.runWithout("group join-sides g", "warning")
			c.wantOffsets("10", 10)
			leave()
		}

		// A partition in which only one side has an offset has nothing to choose from.
		c.separateAt("10", 10)
		c.run(true, "group reset-offsets g -t other --to 0 --side kafka")
		if err := c.conn.Delete("/consumers/g/offsets/t/0", -1); err != nil {
			t.Fatal(err)
		}
		leave := c.register("static", "t")
		c.run(true, "group join-sides g --dry-run", `t +0 +- +10 +10`)
		leave()
		c.join("t")
		c.runWithout("group join-sides g", "warning")
	})
}

// atPrompt is a standard error that calls a function when the command is about to ask for confirmation.
type atPrompt func()

func (fn atPrompt) Write(text []byte) (int, error) {
	if bytes.HasPrefix(text, []byte("about to")) {
		fn()
	}
	return len(text), nil
}

func TestJoinKeepsCommitsMadeDuringItsPrompt(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startSidesCluster(t)
		joinWhileCommitting := func(offset string, flags ...string) error {
			args := append([]string{"group", "join-sides", "g", "-b", c.Bootstrap()}, flags...)
			return harness.CLIStreams(t.Context(), "", io.Discard, atPrompt(func() { c.saveProgress(offset) }), args...)
		}
		c.separateAt("20", 20)
		c.register("static", "t")
		err := joinWhileCommitting("30")
		if err == nil || !strings.Contains(err.Error(), "add --offsets zookeeper") {
			t.Errorf("the running side has overtaken the other, and the result is %v", err)
		}
		c.wantOffsets("30", 20)
		err = joinWhileCommitting("70", "--offsets", "zookeeper")
		if err != nil {
			t.Fatal(err)
		}
		c.wantOffsets("70", 70)
	})
}

func TestDoctorWarnsWhileBothSidesReadOneTopic(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startSidesCluster(t)
		harness.CreateTopic(t, c.Brokers(), "other", 1, 1, nil)
		const warning = "WARN  Group g: Its sides are separate, and both have members that read t, .*`barnabas group join-sides g`"
		wantNoWarning := func() {
			t.Helper()
			c.runWithout("cluster doctor", "Group g")
		}
		c.separateAt("100", 100)
		wantNoWarning()
		leaveKafka := c.join("t")
		wantNoWarning()
		leaveZooKeeper := c.register("static", "other")
		wantNoWarning()
		leaveZooKeeper()
		leaveZooKeeper = c.register("static", "t")
		c.run(true, "cluster doctor", warning)
		leaveKafka()
		wantNoWarning()
		leaveKafka = c.join("other")
		wantNoWarning()
		leaveKafka()
		leaveKafka = c.join("t", kgo.ConsumeRegex(), kgo.ServerSideBalancer())
		c.run(true, "cluster doctor", warning)

		// A filter counts for what its member has claimed, even if its text is the name of a topic.
		leaveZooKeeper()
		c.register("black_list", "t")
		wantNoWarning()
		createNode(t, c.conn, "/consumers/g/owners", nil, 0)
		createNode(t, c.conn, "/consumers/g/owners/t", nil, 0)
		createNode(t, c.conn, "/consumers/g/owners/t/0", []byte("g_host-1-0"), zk.FlagEphemeral)
		c.run(true, "cluster doctor", warning)

		leaveKafka()
		c.run(true, "group join-sides g")
		wantNoWarning()
	})
}

func TestCommandsSayWhatASeparateGroupLacks(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startSidesCluster(t)
		const noEffect = "warning: legacy.assignment has no effect .*`barnabas group join-sides g`"
		c.saveProgress("10")
		c.runWithout("group explain g", "join-sides")
		c.runWithout("config set group g legacy.assignment=auto", "warning")
		c.runWithout("group reset-offsets g -t t --to 10 --side kafka", "warning")

		c.run(true, "config set group g legacy.sides=separate legacy.assignment=auto", noEffect)
		c.run(true, "group explain g", "`barnabas group join-sides g`")
		c.run(true, "config set group g legacy.assignment=coordinator", "changed g", noEffect)
		c.run(true, "config get group g", "legacy.assignment +coordinator")
		c.runWithout("config unset group g legacy.assignment", "warning")
		c.runWithout("config set group g consumer.session.timeout.ms=20000", "warning")
		rejected := c.run(false, "config set group g legacy.assignment=nobody")
		if strings.Contains(rejected, "warning") {
			t.Errorf("a rejected change has a warning:\n%s", rejected)
		}

		c.runWithout("group reset-offsets g -t t --to 20 --side kafka", "warning")
		leave := c.register("static", "t")
		const overwritten = "warning: group g has 1 running ZooKeeper-based member, whose commits can overwrite this reset"
		c.run(true, "group reset-offsets g -t t --to 30 --side kafka --dry-run", overwritten)
		c.run(true, "group reset-offsets g -t t --to 10 --side kafka", overwritten)
		c.wantOffsets("10", 10)
		leave()
		c.runWithout("config set group g legacy.sides=shared legacy.assignment=auto", "warning")

		// The cluster's default also applies to a group that does not exist yet, and the advice can be pasted into a shell.
		c.runWithout("config set broker all barnabas.legacy.sides=separate barnabas.legacy.assignment=auto", "warning")
		c.run(true, "config set group a&b legacy.assignment=auto", "join-sides 'a&b'")
		commitAt(t, admin(t, c.Brokers()), "a&b", "t", map[int32]int64{0: 1}, "")
		fixture.WantContains(t, c.run(true, "group explain a&b"), "join-sides 'a&b'")
	})
}
