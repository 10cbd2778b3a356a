//go:build release

package clients

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// server has the addresses of the cluster that the clients read.
type server struct{ brokers, zooKeeper string }

// client is a consumer that prints "TOPIC OFFSET KEY VALUE" for each record, from the log start until the test ends.
type client struct {
	name string
	// committed is set if it leaves out aborted records.
	committed bool
	// reportsEnd is set if it prints "TOPIC end" when it knows that it has reached the end of the log.
	reportsEnd bool
	// oneTopic is set if each topic needs a process.
	oneTopic bool
	// showsMarkers is set if it delivers transaction markers as records, as it does on Kafka.
	showsMarkers bool
	// failsOn, if set, selects the logs that it cannot read on Kafka either. docs/COMPATIBILITY.md lists the bugs.
	failsOn func(*testLog) bool
	start   starter
}

// clients are those that docs/COMPATIBILITY.md lists as tested.
var clients = []client{
	{name: "Java 4.4", committed: true, reportsEnd: true, start: java(testtool.Kafka44, "Read.java")},
	{name: "Java 4.4 share", committed: true, start: java(testtool.Kafka44, "ReadShared.java")},
	{name: "Java 1.1.1", committed: true, reportsEnd: true, start: java(testtool.Kafka111, "Read.java")},
	{name: "high-level 0.8.1.1", start: highLevel(testtool.Kafka081)},
	{name: "high-level 0.8.2.2", start: highLevel(testtool.Kafka082)},
	{name: "high-level 0.9.0.1", start: highLevel(testtool.Kafka090)},
	{name: "high-level 0.10.2.2", start: highLevel(testtool.Kafka0102)},
	{name: "high-level 1.1.1", start: highLevel(testtool.Kafka111)},
	{name: "confluent-kafka", committed: true, reportsEnd: true, start: python(testtool.Python, "confluent")},
	{name: "kcat", committed: true, oneTopic: true, start: process(kcatReader)},
	{name: "franz-go", committed: true, start: franzReader},
	{name: "kafka-python", showsMarkers: true, start: python(testtool.Python, "kafka-python")},
	{name: "aiokafka", committed: true, start: python(testtool.Python, "aiokafka")},
	{name: "sarama", committed: true, oneTopic: true, start: goProgram(testtool.Sarama)},
	{name: "kafka-go", oneTopic: true, showsMarkers: true, failsOn: stopsKafkaGo, start: goProgram(testtool.KafkaGo)},
	{name: "kafkajs", committed: true, failsOn: hasOverlappingAborts, start: node("kafkajs")},
	{name: "pykafka", start: python(testtool.PyKafka, "pykafka")},
	{name: "kafka-node", failsOn: isCompressed, start: node("kafka-node")},
}

func stopsKafkaGo(l *testLog) bool {
	oldFormat := strings.Contains(l.topic, "-v0-") || strings.Contains(l.topic, "-v1-") // compaction leaves no trace in those
	return !oldFormat && slices.Contains([]string{"emptied", "thinned-gzip", withEmptyEnd.name}, l.shape.name)
}

func hasOverlappingAborts(l *testLog) bool { return l.shape.name == "overlapping" }

func isCompressed(l *testLog) bool { return l.shape.codec != plain }

// readable returns the logs that the client should read correctly.
func (c *client) readable(logs []*testLog) []*testLog {
	return slices.DeleteFunc(slices.Clone(logs), c.fails)
}

func (c *client) fails(l *testLog) bool { return c.failsOn != nil && c.failsOn(l) }

type starter = func(t *testing.T, at server, topics []string, out io.Writer)

func process(command func(t *testing.T, at server, topics []string) *exec.Cmd) starter {
	return func(t *testing.T, at server, topics []string, out io.Writer) {
		cmd := command(t, at, topics)
		cmd.Stdout = out
		p, err := testtool.StartIn(t.TempDir(), "client", cmd)
		must(t, err)
		t.Cleanup(func() {
			p.Kill()
			errorOutput := strings.TrimSpace(p.Tail(15))
			if t.Failed() && errorOutput != "" {
				t.Logf("%.200s:\n%.3000s", cmd, errorOutput)
			}
		})
	}
}

func java(jars testtool.Tool, source string) starter {
	return process(func(t *testing.T, at server, topics []string) *exec.Cmd {
		return testtool.JavaCommand(t.Context(), t, jars, filepath.Join("testdata", source), append([]string{at.brokers}, topics...)...)
	})
}

func highLevel(jars testtool.Tool) starter {
	return process(func(t *testing.T, at server, topics []string) *exec.Cmd {
		group := fmt.Sprint(jars, "-", topics[0])
		return testtool.ProgramCommand(t.Context(), t, jars, "ReadHighLevel", append([]string{at.zooKeeper, group}, topics...)...)
	})
}

func python(interpreter testtool.Tool, library string) starter {
	return process(func(t *testing.T, at server, topics []string) *exec.Cmd {
		cmd := exec.Command(testtool.Need(t, interpreter), append([]string{"testdata/read.py", library, at.brokers}, topics...)...)
		cmd.Env = append(os.Environ(), "PYTHONPATH=")
		return cmd
	})
}

func node(library string) starter {
	return process(func(t *testing.T, at server, topics []string) *exec.Cmd {
		cmd := exec.Command("node", append([]string{"testdata/read.js", library, at.brokers, at.zooKeeper}, topics...)...)
		cmd.Env = append(os.Environ(), "NODE_PATH="+filepath.Join(testtool.Need(t, testtool.Node), "node_modules"))
		return cmd
	})
}

func goProgram(tool testtool.Tool) starter {
	return process(func(t *testing.T, at server, topics []string) *exec.Cmd {
		return exec.Command(testtool.Need(t, tool), "--read", at.brokers, topics[0])
	})
}

func kcatReader(t *testing.T, at server, topics []string) *exec.Cmd {
	return exec.Command(testtool.Need(t, testtool.Kcat), "-C", "-b", at.brokers, "-t", topics[0], "-p", "0", "-o", "beginning",
		"-m", "120", "-u", "-q", "-Z", "-f", `%t %o %k %s\n`)
}

func franzReader(t *testing.T, at server, topics []string, out io.Writer) {
	consumer := harness.Client(t, strings.Split(at.brokers, ","), kgo.ConsumeTopics(topics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	go func() {
		for t.Context().Err() == nil {
			consumer.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { fmt.Fprintln(out, r.Topic, line(r)) })
		}
	}()
}
