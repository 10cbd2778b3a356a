package operations

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// throttled is a cluster whose topic t has two partitions of 500 kB each, only on broker 1.
type throttled struct {
	*harness.Cluster
	t *testing.T
}

func startThrottled(t *testing.T, properties map[string]string) throttled {
	c := throttled{harness.Start(t, harness.Options{Nodes: 3, Properties: properties}), t}
	harness.CreateTopic(t, c.Brokers(), "t", 2, 1, nil)
	c.run("topic reassign t --brokers 1 --yes")
	producer := harness.Client(t, c.Brokers(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	random := rand.NewChaCha8([32]byte{})
	for i := range int32(40) {
		value := make([]byte, 25_000)
		random.Read(value)
		if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: i % 2, Value: value}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

func (c throttled) args(line string) []string {
	return append(strings.Fields(line), "-b", c.Node(1).Kafka)
}

func (c throttled) run(line string) string {
	c.t.Helper()
	out, err := fixture.RunCLI(c.t, "", c.args(line)...)
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return out
}

// startMove returns once the command's move of t-0 is in progress.
func (c throttled) startMove(line string) *harness.Command {
	command := harness.StartCLI(c.t, "", c.args(line)...)
	fixture.AwaitCLI(c.t, "would cancel", c.args("topic reassign t:0 --cancel")...)
	return command
}

// wantSettings waits until exactly these throttles are set. Each is a resource, a side and a value.
func (c throttled) wantSettings(want ...string) {
	c.t.Helper()
	testtool.Eventually(c.t, harness.StartLimit, func() error {
		var got []string
		for line := range strings.Lines(c.run("cluster unthrottle")) {
			if f := strings.Fields(line); strings.Contains(line, ".throttled.") {
				got = append(got, f[1]+" "+strings.Split(f[2], ".")[0]+" "+f[3])
			}
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("throttles %q, want %q", got, want)
		}
		return nil
	})
}

func (c throttled) doctor() string {
	out, _ := fixture.RunCLI(c.t, "", "cluster", "doctor", "-a", c.Node(1).Admin)
	return out
}

func TestThrottleSlowsEachCommandAndEndsWithIt(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startThrottled(t, nil)
		for _, command := range []string{"cluster balance", "topic reassign t --brokers 1", "cluster remove 1"} {
			begun := time.Now()
			fixture.WantContains(t, c.run(command+" --throttle 100kB --yes"), "the throttle of this command is removed")
			if took := time.Since(begun); took < 3*time.Second { // a slower machine only takes longer
				t.Errorf("%s copied at least 500 kB in %v", command, took)
			}
			c.wantSettings()
		}
		if out := c.run("config get topic t"); strings.Contains(out, "throttled") {
			t.Errorf("the topic keeps a setting:\n%s", out)
		}
	})
}

// A cancelled move ends the throttle, also on a broker that has died. The owner's settings survive,
// whether they were made before or during the move.
func TestThrottleKeepsTheOwnersSettings(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startThrottled(t, nil)
		c.run("config set broker 1 leader.replication.throttled.rate=777")
		c.run("config set topic t leader.replication.throttled.replicas=0:1,1:3 follower.replication.throttled.replicas=*")
		move := c.startMove("topic reassign t --brokers 2 --throttle 1kB --yes")
		c.wantSettings("1 follower 1000", "1 leader 1000", "2 follower 1000", "2 leader 1000", "3 follower 1000", "3 leader 1000",
			"t leader 0:1,1:3,1:1")
		c.run("config set broker 2 follower.replication.throttled.rate=888")
		c.Node(3).Stop()
		c.run("topic reassign t --cancel --yes")
		if err := move.Wait(); err == nil {
			t.Error("the cancelled move succeeded")
		}
		fixture.WantContains(t, move.Output(), "replacing leader.replication.throttled.rate=777 of broker 1", "from before this command")
		c.Node(3).Start()
		c.AwaitServing()
		c.wantSettings("1 leader 777", "2 follower 888", "t leader 0:1,1:3")
		c.run("cluster unthrottle --yes")
		c.wantSettings()
		fixture.WantContains(t, c.run("config get topic t"), "follower.replication.throttled.replicas")
	})
}

// After Ctrl-C the move stays throttled. A second run without a throttle, and the doctor, report what is left.
func TestThrottleOfAnInterruptedCommandIsReported(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startThrottled(t, nil)
		move := c.startMove("topic reassign t:0 --brokers 2 --throttle 20kB --yes")
		move.Interrupt()
		fixture.WantContains(t, move.Output(), "the throttle stays set", "cluster unthrottle")
		if out := c.doctor(); strings.Contains(out, "Throttles") {
			t.Errorf("the throttle of a move in progress is reported:\n%s", out)
		}
		fixture.WantContains(t, c.run("topic reassign t:0 --brokers 2 --yes"), "from before this command is still set")
		testtool.Eventually(t, harness.StartLimit, func() error {
			if out := c.doctor(); !strings.Contains(out, "WARN  Throttles: No reassignment is in progress, but replicas of t are throttled") {
				return fmt.Errorf("no warning in:\n%s", out)
			}
			return nil
		})
		c.run("cluster unthrottle --yes")
		c.wantSettings()
	})
}

// A repeated command removes the throttle of its first attempt, however that attempt's move has fared.
func TestRepeatedMoveLeavesNoThrottle(t *testing.T) {
	for name, c := range map[string]struct{ first, between, repeated string }{
		"still moving": {"topic reassign t --brokers 2", "", "topic reassign t --brokers 2"},
		"finished":     {"topic reassign t --brokers 2", "topic reassign t --brokers 2 --yes", "topic reassign t --brokers 2"},
		"cancelled":    {"topic reassign t --brokers 2", "cluster balance --cancel --yes", "topic reassign --all -r 3"},
		"removal":      {"cluster remove 1", "", "cluster remove 1"},
	} {
		t.Run(name, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				cluster := startThrottled(t, nil)
				cluster.startMove(c.first + " --throttle 100kB --yes").Interrupt()
				if c.between != "" {
					cluster.run(c.between)
				}
				out := cluster.run(c.repeated + " --throttle 10MB --yes")
				fixture.WantContains(t, out, "leader.replication.throttled.rate=100000 of broker 1")
				cluster.wantSettings()
				if strings.Contains(out, "still set") || strings.Contains(cluster.run("config get topic t"), "throttled") {
					t.Errorf("a throttle is left or reported:\n%s", out)
				}
			})
		})
	}
}

func TestThrottleLeavesTheRatesToAnotherMove(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startThrottled(t, nil)
		first := harness.StartCLI(t, "", c.args("topic reassign t:1 --brokers 3 --throttle 1kB --yes")...)
		fixture.AwaitCLI(t, "would cancel", c.args("topic reassign t:1 --cancel")...)
		c.startMove("topic reassign t:0 --brokers 2 --throttle 1kB --yes")
		c.run("topic reassign t:1 --cancel --yes")
		first.AwaitOutput("another throttled move is in progress")
		c.wantSettings("1 follower 1000", "1 leader 1000", "2 follower 1000", "2 leader 1000", "3 follower 1000", "3 leader 1000",
			"t follower 0:2147099991,0:2", "t leader 0:1")
	})
}

// Without permission for the throttle, nothing is set and nothing moves. A move without one still works.
func TestThrottleWithoutPermissionStartsNothing(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startThrottled(t, map[string]string{
			"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true"})
		c.run("acl allow User:ANONYMOUS describe,describe-configs topic t")
		awaitFailure(t, "not authorized", c.args("topic reassign t --brokers 2 --throttle 1MB --yes")...)
		c.wantSettings()
		fixture.WantContains(t, c.run("topic reassign t --brokers 2 --yes"), "2 of 2 partitions reassigned")
	})
}

// A hung broker is a common reason to cancel a move. The command still reports the throttle of an interrupted run.
func TestCancelDoesNotWaitForAHungBroker(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startThrottled(t, nil)
		c.startMove("topic reassign t:0 --brokers 2 --throttle 1kB --yes").Interrupt()
		m, err := kadm.NewClient(harness.Client(t, []string{c.Node(1).Kafka})).BrokerMetadata(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		hung := c.Node(3)
		if m.Controller == 3 { // no version can cancel without the controller
			hung = c.Node(2)
		}
		hung.Pause()
		defer hung.Resume()
		begun := time.Now()
		fixture.WantContains(t, c.run("topic reassign t --cancel --yes"), "cancelled the reassignment", "from before this command")
		if took := time.Since(begun); took >= 5*time.Second { // the time is virtual
			t.Errorf("the cancellation took %v", took)
		}
	})
}

// The owner's throttle has the form of the very move that the command makes.
func TestThrottleKeepsSettingsThatResembleItsOwn(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startThrottled(t, nil)
		for _, broker := range []string{"1", "2", "3"} {
			c.run("config set broker " + broker + " leader.replication.throttled.rate=5 follower.replication.throttled.rate=5")
		}
		c.run("config set topic t leader.replication.throttled.replicas=0:1 follower.replication.throttled.replicas=0:2,0:3")
		want := []string{"1 follower 5", "1 leader 5", "2 follower 5", "2 leader 5", "3 follower 5", "3 leader 5", "t follower 0:2,0:3", "t leader 0:1"}
		c.wantSettings(want...)
		c.run("topic reassign t -r 3 --throttle 50MB --yes")
		c.run("cluster balance --throttle 50MB --yes") // it has nothing to copy
		c.wantSettings(want...)
	})
}
