package groups

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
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

	// The keys are partition/offset, and the times are Unix milliseconds.
	mu        sync.Mutex
	accepted  map[string]int64 // when a member first saw its acknowledgment confirmed
	delivered map[string]int64 // a time before the last delivery
	unknown   map[string]bool  // the acknowledgment failed, or its member was killed first
	again     int              // records that came more than once
}

func newShareGroup(t *testing.T, to fixture.Target) *shareGroup {
	return &shareGroup{t: t, to: to, accepted: map[string]int64{}, delivered: map[string]int64{}, unknown: map[string]bool{}}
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
		var event, partition string
		var at int64
		if _, err := fmt.Sscan(lines.Text(), &event, &at, &partition); err == nil { // the other lines are "ready" and "ended"
			s.take(p, event, at, partition, strings.Fields(lines.Text())[3:])
		}
	}
}

// take records a line of a member's output.
func (s *shareGroup) take(p *shareMember, event string, at int64, partition string, offsets []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if event == "got" {
		record, deliveries := partition+"/"+offsets[0], offsets[1]
		s.delivered[record] = max(s.delivered[record], at)
		if deliveries != "1" {
			s.again++
		}
		return
	}
	for _, offset := range offsets {
		record := partition + "/" + offset
		delete(p.accepting, record)
		switch event {
		case "accepting":
			p.accepting[record] = true
		case "accepted":
			s.accepted[record] = min(cmp.Or(s.accepted[record], at), at)
		case "unknown":
			s.unknown[record] = true
		}
	}
}

// deliveredAfterAcceptance returns the records that came again after a confirmed acknowledgment. Two
// confirmations alone are no fault: as on Kafka, a member whose lock expired gets one if another
// member has accepted the record meanwhile.
func (s *shareGroup) deliveredAfterAcceptance() (records []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for record, at := range s.accepted {
		if s.delivered[record] > at {
			records = append(records, record)
		}
	}
	return records
}

func TestDeliveryAfterAcceptanceIsFound(t *testing.T) {
	s := newShareGroup(t, fixture.Target{})
	for _, output := range []string{
		"ready\ngot 10 0 1 1\ngot 10 0 2 1\naccepting 20 0 1 2\naccepted 30 0 1 2\n",
		"got 5 0 1 1\naccepted 9000 0 1\ngot 40 0 2 1\naccepted 9001 0 2\n", // it held offset 1 beyond its lock
	} {
		s.listen(&shareMember{accepting: map[string]bool{}, drained: make(chan struct{})}, strings.NewReader(output))
	}
	if got := s.deliveredAfterAcceptance(); !slices.Equal(got, []string{"0/2"}) {
		t.Errorf("found %v, want 0/2", got)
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
			if s.accepted[at] == 0 {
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
	fixture.WantContains(t, harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.consumer.group.ShareGroupCommand", "", "--bootstrap-server", s.to.Bootstrap, "--describe", "--group", "sharers"), "START-OFFSET", "work")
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
