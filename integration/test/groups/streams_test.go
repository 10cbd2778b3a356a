//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package groups

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// counter is one instance of the application of java44/Counter.java.
type counter struct {
	*testtool.Process
	stdin io.Closer
}

func startCounter(t *testing.T, to fixture.Target, name, application, from, into string) *counter {
	t.Helper()
	cmd := testtool.JavaCommand(context.Background(), t, testtool.KafkaStreams44, filepath.Join("..", "..", "rig", "java44", "Counter.java"), to.Bootstrap, application, from, into, testtool.Folder(t))
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	return &counter{testtool.Start(t, name, cmd), stdin}
}

func (c *counter) checkEvent(event, message string) error {
	if line := fmt.Sprintf("{%q:%q,%q:%q", "event", event, "message", message); !strings.Contains(c.Tail(1000), line) {
		return fmt.Errorf("%s has not logged %s %s", c.Name, event, message)
	}
	return nil
}

// setGroupConfig sets dynamic configs of a group.
func setGroupConfig(t *testing.T, client *kgo.Client, group string, set map[string]string) {
	t.Helper()
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeGroupConfig, group
	for name, value := range set {
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{r}
	resp, err := req.RequestWith(t.Context(), client)
	if err != nil || resp.Resources[0].ErrorCode != 0 {
		t.Fatalf("settings of group %s: %v, %+v", group, err, resp)
	}
}

// A Kafka Streams application whose tasks the coordinator assigns (KIP-1071) counts words exactly,
// through a repartition topic and with its counts in a store, while one of its instances is killed.
func TestStreamsApplication(t *testing.T) {
	t.Parallel()
	const words, each = 40, 400
	to := fixture.NewTarget(t)
	harness.CreateTopic(t, to.Brokers, "words", 4, to.Replicas, nil)
	harness.CreateTopic(t, to.Brokers, "counts", 4, to.Replicas, nil)
	client := harness.Client(t, to.Brokers)
	setGroupConfig(t, client, "counter", map[string]string{"streams.session.timeout.ms": "6000", "streams.num.standby.replicas": "1"})
	write := func(from, until int) {
		for n := from; n < until; n++ {
			for w := range words {
				client.Produce(context.Background(), &kgo.Record{Topic: "words", Value: fmt.Appendf(nil, "word%d", w)}, func(_ *kgo.Record, err error) {
					if err != nil {
						t.Errorf("a word was not written: %v", err)
					}
				})
			}
		}
		if err := client.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	counts := readCounts(t, to)
	first := startCounter(t, to, "first", "counter", "words", "counts")
	write(0, each/4)
	counts.until(words * each / 4)
	second := startCounter(t, to, "second", "counter", "words", "counts")
	testtool.Eventually(t, fixture.StepTimeout, func() error { return second.checkEvent("state", "RUNNING") })
	write(each/4, each/2)
	counts.until(words*each/4 + 1) // kill while records are being processed
	first.Kill()
	write(each/2, each)
	counts.until(words * each)
	third := startCounter(t, to, "third", "counter", "words", "counts")
	testtool.Eventually(t, fixture.StepTimeout, func() error { return third.checkEvent("state", "RUNNING") })
	testtool.Eventually(t, fixture.StepTimeout, func() error { return checkTopology(t, client, "counter") })
	if shown := harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.streams.StreamsGroupCommand", "", "--bootstrap-server", to.Bootstrap, "--describe", "--group", "counter"); !strings.Contains(shown, "words") {
		t.Errorf("kafka-streams-groups does not show what the group reads:\n%s", shown)
	}
	for _, c := range []*counter{second, third} {
		_ = c.stdin.Close()
		if err := c.WaitFor(fixture.StepTimeout); err != nil {
			t.Errorf("%s: %v", c.Name, err)
		}
	}
	counts.end()
}

// checkTopology checks that StreamsGroupDescribe returns the topology nodes, which a member uploads
// on request.
func checkTopology(t *testing.T, client *kgo.Client, group string) error {
	req := kmsg.NewPtrStreamsGroupDescribeRequest()
	req.Groups, req.IncludeTopologyDescription = []string{group}, true
	resp, err := req.RequestWith(t.Context(), client)
	if err != nil {
		return err
	}
	if d := resp.Groups[0].TopologyDescription; d == nil || len(d.Subtopologies) != 2 || len(d.Subtopologies[0].Nodes) == 0 {
		return fmt.Errorf("the topology is described as %+v", d)
	}
	return nil
}

// counting reads what an application has counted and committed.
type counting struct {
	t      *testing.T
	client *kgo.Client
	last   map[string]int64
	all    int
}

func readCounts(t *testing.T, to fixture.Target) *counting {
	return &counting{t, harness.Client(t, to.Brokers, kgo.ConsumeTopics("counts"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted())), map[string]int64{}, 0}
}

// until reads n counts in total. Each word's counts must be 1, 2, 3 and so on, without gaps or
// duplicates.
func (c *counting) until(n int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), fixture.StepTimeout)
	defer cancel()
	begun := time.Now()
	for c.all < n {
		c.poll(ctx)
	}
	c.t.Logf("%d counts after %v", c.all, time.Since(begun).Round(time.Millisecond))
}

func (c *counting) poll(ctx context.Context) {
	c.t.Helper()
	fetches := c.client.PollFetches(ctx)
	if err := fetches.Err(); err != nil {
		c.t.Fatalf("after %d counts: %v", c.all, err)
	}
	fetches.EachRecord(func(r *kgo.Record) {
		word, count := string(r.Key), int64(binary.BigEndian.Uint64(r.Value))
		if count != c.last[word]+1 {
			c.t.Fatalf("the count of %s is %d after %d, want an increment of 1", word, count, c.last[word])
		}
		c.last[word] = count
		c.all++
	})
}

// end fails the test if further counts arrive.
func (c *counting) end() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	if n := c.client.PollFetches(ctx).NumRecords(); n > 0 {
		c.t.Errorf("%d more count updates than input words", n)
	}
}
