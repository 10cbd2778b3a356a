//go:build release

// CI leaves out tests that run Kafka, ZooKeeper or their clients in real time.

package kafka

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestKafka44Tools(t *testing.T) {
	f := startReal(t, nil)
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
	defer cancel()
	tool := func(input []string, class string, args ...string) string {
		t.Helper()
		return run(t, testtool.JavaCommand(ctx, t, testtool.Kafka44, class, append([]string{"--bootstrap-server", f.addr}, args...)...), input)
	}
	const topics = "org.apache.kafka.tools.TopicCommand"
	tool(nil, topics, "--create", "--topic", "t", "--partitions", "2", "--config", "retention.ms=100000")
	if got := tool(nil, topics, "--list"); strings.TrimSpace(got) != "t" {
		t.Errorf("--list: %q", got)
	}
	tool(nil, topics, "--alter", "--topic", "t", "--partitions", "3")
	if got := tool(nil, topics, "--describe", "--topic", "t"); strings.Count(got, "Leader: 1") != 3 || !strings.Contains(got, "retention.ms=100000") {
		t.Errorf("--describe: %q", got)
	}
	in := numbered(500)
	tool(in, "org.apache.kafka.tools.ConsoleProducer", "--topic", "single", "--request-timeout-ms", "60000")
	got := tool(nil, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--topic", "single", "--partition", "0", "--offset", "earliest",
		"--max-messages", "500", "--timeout-ms", "30000")
	sameLines(t, "console consumer 4.4", got, in)
	if got := tool(nil, "org.apache.kafka.tools.LogDirsCommand", "--describe"); !strings.Contains(got, `"partition":"single-0","size":`) {
		t.Errorf("kafka-log-dirs: %q", got)
	}
	upTo := filepath.Join(t.TempDir(), "offsets.json")
	if err := os.WriteFile(upTo, []byte(`{"version":1,"partitions":[{"topic":"single","partition":0,"offset":200}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := tool(nil, "org.apache.kafka.tools.DeleteRecordsCommand", "--offset-json-file", upTo); !strings.Contains(got, "low_watermark: 200") {
		t.Errorf("kafka-delete-records: %q", got)
	}
	tool(nil, topics, "--delete", "--topic", "t")
	if got := f.logs.take(); len(got) != 0 {
		t.Errorf("log: %q", got)
	}
}

// kafka-transactions.sh lists, describes and aborts an open transaction, which unblocks
// read_committed consumers.
func TestKafka44TransactionsTool(t *testing.T) {
	f := startReal(t, nil)
	f.raiseLevel(t)
	c := f.dial(t)
	createTopic(c, 5, "t", 1, 1, nil)
	a := &txnScenario{t: t, c: c, topic: "t", producers: map[string]*txnProducer{}}
	a.initProducer("left", "-left", time.Minute, nil)
	a.add("left", 0)
	a.write("left", 0, "one", "two")
	tool := func(args ...string) string {
		t.Helper()
		return run(t, testtool.JavaCommand(t.Context(), t, testtool.Kafka44, "org.apache.kafka.tools.TransactionsCommand", append([]string{"--bootstrap-server", f.addr}, args...)...), nil)
	}
	const where = "--topic t --partition 0"
	for _, look := range []struct{ args, want string }{
		{"list", fmt.Sprintf(`t-left\s+1\s+%d\s+Ongoing`, a.producer("left").pid)},
		{"describe --transactional-id t-left", `Ongoing\s+60000\s.*\st-0`},
		{"describe-producers " + where, fmt.Sprintf(`%d\s+0\s.*\s1\s.*\s0\s*\n`, a.producer("left").pid)},
	} {
		if got := tool(strings.Fields(look.args)...); !regexp.MustCompile(look.want).MatchString(got) {
			t.Errorf("%s says\n%s\nwant %s", look.args, got, look.want)
		}
	}
	tool(strings.Fields("abort --start-offset 0 " + where)...)
	a.lines = nil
	a.read(0)
	a.write("left", 0, "three")
	if got, want := strings.Join(a.lines, "\n"), "t-0: stable up to 3, 3; high watermark 3; aborted 1; batches [0-1 control false 2-2 control true]\n"+
		"left writes [three] to t-0: error 47"; got != want {
		t.Errorf("after the abort:\n%s\nwant\n%s", got, want)
	}
}
