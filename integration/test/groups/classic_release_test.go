//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package groups

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The console consumers of Kafka 1.1.1 and 4.4, and kcat, consume in groups. Both versions of
// kafka-consumer-groups can describe, reset and delete groups.
func TestConsoleConsumersInGroups(t *testing.T) {
	t.Parallel()
	to := fixture.NewTarget(t)
	harness.CreateTopic(t, to.Brokers, "talk", 4, to.Replicas, nil)
	sent := fixture.NumberedLines("talk", 200)
	harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.ConsoleProducer", fixture.JoinLines(sent), "--bootstrap-server", to.Bootstrap, "--topic", "talk")
	classic := []string{"--command-property", "group.protocol=classic"}
	fixture.WantLines(t, "ConsoleConsumer 4.4", harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.consumer.ConsoleConsumer", "", append(classic, "--bootstrap-server", to.Bootstrap,
		"--topic", "talk", "--group", "new", "--from-beginning", "--max-messages", "200")...), sent)
	fixture.WantLines(t, "ConsoleConsumer 1.1.1", harness.Tool(t, testtool.Kafka111, "kafka.tools.ConsoleConsumer", "", "--bootstrap-server", to.Bootstrap,
		"--topic", "talk", "--group", "middle", "--from-beginning", "--max-messages", "200"), sent)
	fixture.WantLines(t, "kcat", harness.Kcat(t, "", "-b", to.Bootstrap, "-G", "small", "-c", "200", "-X", "auto.offset.reset=earliest", "talk"), sent)

	tool44 := func(args ...string) string {
		return harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", "", append(args, "--bootstrap-server", to.Bootstrap)...)
	}
	tool111 := func(args ...string) string {
		return harness.Tool(t, testtool.Kafka111, "kafka.admin.ConsumerGroupCommand", "", append(args, "--bootstrap-server", to.Bootstrap)...)
	}
	fixture.WantContains(t, tool44("--list", "--state"), "new ", "middle ", "small ", "Empty")
	fixture.WantContains(t, tool111("--list"), "new\n", "middle\n", "small\n")
	for _, tool := range []func(...string) string{tool44, tool111} {
		for _, g := range []string{"new", "middle", "small"} {
			testtool.Eventually(t, harness.StartLimit, func() error {
				shown := tool("--describe", "--group", g)
				if total := lagOf(shown, "talk"); total != 0 { // librdkafka commits only where it has read
					return fmt.Errorf("lag %d in\n%s", total, shown)
				}
				return nil
			})
		}
	}

	h := check.History{}
	f := newTrackedGroup(t, to.Brokers, "talk", &h)
	leave := f.member("live", kgo.RangeBalancer())
	testtool.Eventually(t, harness.StartLimit, func() error { return f.settled(1, 4) })
	fixture.WantContains(t, tool44("--describe", "--group", "classic", "--members", "--verbose"), "live", "/127.0.0.1", "talk")
	fixture.WantContains(t, tool44("--describe", "--group", "classic", "--state"), "range", "Stable")
	fixture.WantContains(t, tool111("--describe", "--group", "classic", "--members", "--verbose"), "live", "/127.0.0.1", "talk(0,1,2,3)")
	refused, err := harness.TryTool(t, testtool.Kafka44, "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", "", "--bootstrap-server", to.Bootstrap, "--group", "classic",
		"--reset-offsets", "--to-earliest", "--topic", "talk", "--execute")
	fixture.WantContains(t, fmt.Sprint(refused, err), "only be reset if the group 'classic' is inactive")
	refused, err = harness.TryTool(t, testtool.Kafka44, "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", "", "--bootstrap-server", to.Bootstrap, "--group", "classic", "--delete")
	fixture.WantContains(t, fmt.Sprint(refused, err), "not empty")
	leave()

	fixture.WantContains(t, tool44("--group", "classic", "--reset-offsets", "--to-earliest", "--topic", "talk", "--execute"), "classic", "talk")
	fixture.WantContains(t, tool111("--group", "classic", "--reset-offsets", "--to-offset", "7", "--topic", "talk:0", "--execute"), "talk")
	tool44("--group", "classic", "--delete-offsets", "--topic", "talk:1")
	admin := kadm.NewClient(harness.Client(t, to.Brokers))
	ctx, cancel := context.WithTimeout(context.Background(), harness.StartLimit)
	defer cancel()
	offsets, err := admin.FetchOffsets(ctx, "classic")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, o := range offsets.Sorted() {
		got = append(got, fmt.Sprintf("%d:%d", o.Partition, o.At))
	}
	if slices.Contains(got, "1:0") || !slices.Contains(got, "2:0") {
		t.Errorf("after the resets: %v", got)
	}
	fixture.WantContains(t, tool44("--group", "classic", "--delete"), "was successful")
	fixture.WantContains(t, tool111("--group", "middle", "--delete"), "was successful")
	if left := tool44("--list"); strings.Contains(left, "classic") || strings.Contains(left, "middle") {
		t.Errorf("deleted groups are listed: %s", left)
	}
}

// lagOf adds up the LAG column of a topic's lines; -1 when there are none.
func lagOf(shown, topic string) int {
	total, column := -1, -1
	for line := range strings.Lines(shown) {
		fields := strings.Fields(line)
		if i := slices.Index(fields, "LAG"); i >= 0 {
			column = i
			continue
		}
		var n int
		if column < 0 || !slices.Contains(fields, topic) || column >= len(fields) {
			continue
		}
		if _, err := fmt.Sscan(fields[column], &n); err != nil {
			return -1
		}
		total = max(total, 0) + n
	}
	return total
}
