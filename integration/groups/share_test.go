package groups

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// shareGroup collects the acknowledgments that the members of a share group report.
type shareGroup struct {
	t  *testing.T
	to fixture.Target

	mu       sync.Mutex
	accepted map[string][]string // members with a confirmed acknowledgment, by partition/offset
	unknown  map[string]bool     // the acknowledgment failed, or its member was killed first
	again    int                 // records that came more than once
}

type shareMember struct {
	*testtool.Process
	stdin     io.Closer
	accepting map[string]bool // acknowledgments in flight, by partition/offset
	drained   chan struct{}   // closed once the process has exited and its output is parsed
}

// start runs a member, java44/Sharer.java.
func (s *shareGroup) start(name string) *shareMember {
	s.t.Helper()
	cmd := testtool.JavaCommand(context.Background(), s.t, testtool.Kafka44, filepath.Join("..", "java44", "Sharer.java"), s.to.Bootstrap, "sharers", "work")
	stdin, err := cmd.StdinPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	out, in := io.Pipe()
	cmd.Stdout = in
	p := &shareMember{testtool.Start(s.t, name, cmd), stdin, map[string]bool{}, make(chan struct{})}
	go func() {
		<-p.Done()
		_ = in.Close()
	}()
	go s.listen(p, out)
	return p
}

// kill kills a member and marks its in-flight acknowledgments as unknown, since they may have been
// applied.
func (s *shareGroup) kill(p *shareMember) {
	p.Kill()
	<-p.drained
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.Copy(s.unknown, p.accepting)
}

func (s *shareGroup) listen(p *shareMember, out io.Reader) {
	defer close(p.drained)
	for lines := bufio.NewScanner(out); lines.Scan(); {
		words := strings.Fields(lines.Text())
		s.mu.Lock()
		switch words[0] {
		case "got":
			if words[3] != "1" {
				s.again++
			}
		case "accepting", "accepted", "unknown":
			for _, offset := range words[2:] {
				at := words[1] + "/" + offset
				switch words[0] {
				case "accepting":
					p.accepting[at] = true
					continue
				case "accepted":
					s.accepted[at] = append(s.accepted[at], p.Name)
				case "unknown":
					s.unknown[at] = true
				}
				delete(p.accepting, at)
			}
		}
		s.mu.Unlock()
	}
}

// until waits until n records are accepted or have an unknown outcome.
func (s *shareGroup) until(n int) {
	s.t.Helper()
	testtool.Eventually(s.t, fixture.StepTimeout, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		done := len(s.accepted)
		for at := range s.unknown {
			if s.accepted[at] == nil {
				done++
			}
		}
		if done < n {
			return fmt.Errorf("%d of %d records are accepted", done, n)
		}
		return nil
	})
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
// accepted, and none is accepted twice.
func TestShareGroup(t *testing.T) {
	t.Parallel()
	const partitions, records = 3, 6000
	s := &shareGroup{t: t, to: fixture.NewTarget(t), accepted: map[string][]string{}, unknown: map[string]bool{}}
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
	fixture.WantContains(t, harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.consumer.group.ShareGroupCommand", "", "--bootstrap-server", s.to.Bootstrap, "--describe", "--group", "sharers"), "START-OFFSET", "work")
	for _, p := range []*shareMember{one, three} {
		_ = p.stdin.Close()
		if err := p.WaitFor(fixture.StepTimeout); err != nil {
			t.Errorf("%s: %v", p.Name, err)
		}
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
	s.mu.Lock()
	defer s.mu.Unlock()
	for at, by := range s.accepted {
		if len(by) > 1 {
			t.Errorf("%s was accepted more than once, by %v", at, by)
		}
	}
	t.Logf("%d records accepted, %d with a lost response, %d redeliveries", len(s.accepted), len(s.unknown), s.again)
}
