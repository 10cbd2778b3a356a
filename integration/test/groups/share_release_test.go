//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package groups

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// kill kills a member and marks its in-flight acknowledgments as unknown, since they may have been
// applied.
func (s *shareGroup) kill(p *shareMember) {
	p.Kill()
	<-p.drained
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.Copy(s.unknown, p.accepting)
}

// awaitProgress waits until a hundred more are accepted, or all.
func (s *shareGroup) awaitProgress(all int) {
	s.t.Helper()
	s.mu.Lock()
	now := len(s.accepted)
	s.mu.Unlock()
	s.until(min(now+100, all))
}

// startOffset returns the share-partition start offset.
func (s *shareGroup) startOffset(client *kgo.Client, partition int32) int64 {
	s.t.Helper()
	topic := kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: "work", Partitions: []int32{partition}}
	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	req.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "sharers", Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{topic}}}
	resp, err := req.RequestWith(s.t.Context(), client)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.Groups[0].Topics[0].Partitions[0].StartOffset
}

// Java share consumers process a topic while brokers and one member are killed. Every record is
// accepted, and none is delivered after that.
func TestShareGroup(t *testing.T) {
	t.Parallel()
	const partitions, records = 3, 6000
	s := newShareGroup(t, fixture.NewTarget(t))
	harness.CreateTopic(t, s.to.Brokers, "work", partitions, s.to.Replicas, nil)
	client := harness.Client(t, s.to.Brokers, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	setGroupConfig(t, client, "sharers", map[string]string{"share.auto.offset.reset": "earliest", "share.record.lock.duration.ms": "5000", "share.session.timeout.ms": "6000"})
	write := func(from, until int) {
		t.Helper()
		for n := from; n < until; n++ {
			client.Produce(context.Background(), &kgo.Record{Topic: "work", Partition: int32(n % partitions), Value: []byte(strconv.Itoa(n))}, func(_ *kgo.Record, err error) {
				if err != nil {
					t.Errorf("a record was not written: %v", err)
				}
			})
		}
		if err := client.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	write(0, records/3)
	one, two, three := s.start("one"), s.start("two"), s.start("three")
	s.until(records / 3)
	write(records/3, 2*records/3)
	s.until(records/3 + records/10) // kill while records are being processed
	s.kill(two)
	if s.to.Cluster != nil {
		for _, n := range s.to.Cluster.Nodes {
			n.Kill()
			s.awaitProgress(2 * records / 3)
			n.Start()
			s.to.Cluster.AwaitServing()
		}
	}
	write(2*records/3, records)
	s.until(records)
	fixture.WantContains(t,
		harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.consumer.group.ShareGroupCommand", "",
			"--bootstrap-server", s.to.Bootstrap, "--describe", "--group", "sharers"),
		"START-OFFSET",
		"work")
	for _, p := range []*shareMember{one, three} {
		_ = p.stdin.Close()
		if err := p.WaitFor(fixture.StepTimeout); err != nil {
			t.Errorf("%s: %v", p.Name, err)
		}
		<-p.drained
	}
	fresh := harness.Client(t, s.to.Brokers) // franz-go does not repeat a FindCoordinator that met a connection to a killed broker
	for n := range int32(partitions) {
		if at := s.startOffset(fresh, n); at != records/partitions {
			t.Errorf("the group is done with partition %d up to offset %d, of %d", n, at, records/partitions)
		}
	}
	if c := s.to.Cluster; c != nil {
		write(records, records+777)
		fixture.AwaitSums(t, c.Nodes, map[string]float64{"kafka_consumergroup_lag_sum": 777, "kafka_consumergroup_lag": 777})
		testtool.Eventually(t, fixture.StepTimeout, func() error {
			out, err := fixture.RunCLI(t, "", "group", "describe", "sharers", "-b", c.Bootstrap())
			if page := fixture.AdminText(t, c.Node(1).Admin, "/groups"); !strings.Contains(out, "lag 777") || !strings.Contains(page, ">777<") {
				return fmt.Errorf("the lag is not 777: %v\n%s\n%s", err, out, page)
			}
			return nil
		})
	}
	if records := s.deliveredAfterAcceptance(); len(records) > 0 {
		t.Errorf("%d records were delivered after a confirmed acknowledgment: %v", len(records), records)
	}
	t.Logf("%d records accepted, %d with a lost response, %d redeliveries", len(s.accepted), len(s.unknown), s.again)
}
