package failover

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// load is a cluster under an idempotent producer, with what was acked.
type load struct {
	*harness.Cluster
	t        *testing.T
	topic    string
	history  check.History
	producer *harness.Producer
}

func underLoad(t *testing.T, o harness.Options) *load {
	t.Helper()
	o.Nodes = 3
	l := &load{Cluster: harness.Start(t, o), t: t, topic: "load"}
	harness.CreateTopic(t, l.Brokers(), l.topic, 6, 3, nil)
	l.awaitISR()
	slowSyncs(l.Cluster)
	l.producer = harness.Produce(t, l.Brokers(), l.topic, &l.history, harness.ProducerOptions{Interval: 20 * time.Millisecond})
	l.producer.AwaitAcks(t, 20)
	return l
}

// slowSyncs makes each write of a virtual cluster last so long that a fault meets requests in flight,
// even at a low rate.
func slowSyncs(c *harness.Cluster) {
	for _, n := range c.Nodes {
		if n.Machine() != nil {
			n.Strike("sync=30ms")
		}
	}
}

// awaitISR returns when every partition has all its replicas in sync.
func (l *load) awaitISR() {
	l.t.Helper()
	harness.AwaitInSync(l.t, l.Brokers(), l.topic)
}

// leader returns a node that leads a partition and is, or is not, the controller.
func (l *load) leader(controller bool) *harness.Node {
	l.t.Helper()
	c := harness.Controller(l.t, l.Brokers())
	for _, id := range harness.Leaders(l.t, l.Brokers(), l.topic) {
		if (int(id) == c) == controller {
			return l.Node(int(id))
		}
	}
	l.t.Logf("no partition leader that has controller = %v; taking node %d", controller, c)
	return l.Node(c)
}

// lose injects a fault into n and undoes it only after all of n's partitions have new leaders.
// Records that n acknowledged without replication would then be lost.
func (l *load) lose(n *harness.Node, name string, cause, undo func()) {
	l.t.Helper()
	led := harness.Leaders(l.t, l.Brokers(), l.topic)
	maps.DeleteFunc(led, func(_, leader int32) bool { return int(leader) != n.ID })
	l.fault(name, func() {
		cause()
		l.awaitMoved(n, led)
	}, undo)
}

// awaitMoved returns when another node names other leaders than n for these partitions.
func (l *load) awaitMoved(n *harness.Node, led map[int32]int32) {
	l.t.Helper()
	other := l.Nodes[n.ID%len(l.Nodes)]
	client := harness.Client(l.t, []string{other.Kafka})
	testtool.Eventually(l.t, harness.StartLimit, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &l.topic}}
		answer, err := client.SeedBrokers()[0].Request(ctx, req) // ask that node directly: n may still serve stale metadata
		if err != nil {
			return err
		}
		for _, p := range answer.(*kmsg.MetadataResponse).Topics[0].Partitions {
			if _, was := led[p.Partition]; was && (p.Leader < 0 || int(p.Leader) == n.ID) {
				return fmt.Errorf("node %d names %d as leader of partition %d", other.ID, p.Leader, p.Partition)
			}
		}
		return nil
	})
}

// stallLimit bounds the producer stall of one failover. Processes may run on a busy machine.
func (l *load) stallLimit() time.Duration {
	if l.Node(1).Machine() == nil {
		return time.Minute
	}
	return 15 * time.Second
}

// fault injects and undoes one fault, waits for recovery, and checks the producer's longest stall.
func (l *load) fault(name string, cause, undo func()) {
	l.t.Helper()
	l.producer.ResetStall()
	cause()
	l.producer.AwaitAcks(l.t, 30)
	undo()
	undone := time.Now()
	l.awaitISR()
	l.producer.AwaitAcks(l.t, 20)
	stall := l.producer.Stall()
	l.t.Logf("%s: longest wait for an ack %v; all replicas in sync again %v after the fault ended", name, stall.Round(time.Millisecond),
		time.Since(undone).Round(time.Millisecond))
	if stall > l.stallLimit() {
		l.t.Errorf("%s: the producer stalled for %v", name, stall)
	}
}

// verify ends the load and runs the checkers over a full read.
func (l *load) verify() {
	l.t.Helper()
	started := time.Now()
	if failed := l.producer.Stop(l.t); len(failed) > 0 {
		l.t.Errorf("%d records failed, first: %v", len(failed), failed[0])
	}
	l.awaitISR()
	stopped := time.Now()
	final := harness.ReadAll(l.t, l.Brokers(), l.topic, "final")
	l.t.Logf("%d records acked, %d read; stopping took %v, reading %v", l.producer.Acked(), len(final), stopped.Sub(started).Round(time.Millisecond),
		time.Since(stopped).Round(time.Millisecond))
	l.history.Fail(l.t, final, append(append(check.NoLoss(l.history.Acks(), final), check.NoDuplicate(final)...),
		check.OffsetUnique(l.history.Acks(), final)...))
}

func TestKilledLeaders(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		l := underLoad(t, harness.Options{})
		for round := range 3 {
			for _, controller := range []bool{false, true} {
				n := l.leader(controller)
				l.lose(n, fmt.Sprintf("round %d: SIGKILL of node %d (Raft leader: %v)", round, n.ID, controller), n.Kill, n.Start)
			}
		}
		l.verify()
	})
}

func TestFrozenLeaders(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		l := underLoad(t, harness.Options{})
		for _, controller := range []bool{false, true} {
			n := l.leader(controller)
			l.lose(n, fmt.Sprintf("SIGSTOP of node %d (Raft leader: %v)", n.ID, controller), n.Pause, n.Resume)
		}
		l.verify()
	})
}

// A client that starts while a broker stops loses no record: it tries the next broker.
func TestProducersStartWhileBrokersStop(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), "t", 6, 3, nil)
		const lead, step = 500 * time.Millisecond, 25 * time.Millisecond // a shutdown takes about 750 ms
		for _, n := range c.Nodes {
			var h check.History
			var producers []*harness.Producer
			for i := range 30 { // each connects after its first interval, at another moment of the shutdown
				producers = append(producers, harness.Produce(t, c.Brokers(), "t", &h, harness.ProducerOptions{Interval: lead + time.Duration(i)*step}))
			}
			time.Sleep(lead)
			n.Stop()
			n.Start()
			for _, p := range producers {
				p.AwaitAcks(t, 10-p.Acked())
				if failed := p.Stop(t); len(failed) > 0 {
					t.Errorf("node %d stops, and %d records fail, the first with %v", n.ID, len(failed), failed[0])
				}
			}
			c.AwaitServing()
		}
	})
}

// TestAllKilledAtOnce kills all nodes. Any two of them serve without the third, which is back
// later.
func TestAllKilledAtOnce(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		l := underLoad(t, harness.Options{})
		for _, late := range l.Nodes {
			for _, n := range l.Nodes {
				n.Kill()
			}
			for _, n := range l.Nodes {
				if n != late {
					n.Start()
				}
			}
			l.AwaitServing()
			l.producer.AwaitAcks(t, 20)
			late.Start()
			l.AwaitServing()
			for _, n := range l.Nodes {
				fixture.AwaitStatus(t, n, "/readyz?insync", http.StatusOK)
			}
			l.producer.AwaitAcks(t, 20)
		}
		l.verify()
	})
}

// A leader that clients can reach, but other nodes cannot, must not acknowledge unreplicated
// records.
func TestIsolatedLeaders(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		l := underLoad(t, harness.Options{Proxied: true})
		r := check.Rand(t)
		for _, controller := range []bool{false, true} {
			n := l.leader(controller)
			var others []string
			for _, o := range l.Nodes {
				if o != n {
					others = append(others, o.Name)
				}
			}
			l.lose(n, fmt.Sprintf("node %d cut off (Raft leader: %v)", n.ID, controller), func() { l.Links.Isolate(n.Name, others...) }, l.Links.Heal)
		}
		n := l.leader(true)
		victim := l.Nodes[(n.ID+r.IntN(len(l.Nodes)-1))%len(l.Nodes)] // any but n, whose index is n.ID-1
		l.fault(fmt.Sprintf("bytes from node %d to the Raft leader %d cut", victim.ID, n.ID), func() { l.Links.Cut(victim.Name, n.Name) }, l.Links.Heal)
		l.fault("latency on every link", func() {
			for _, a := range l.Nodes {
				for _, b := range l.Nodes {
					l.Links.Delay(a.Name, b.Name, time.Duration(r.IntN(40))*time.Millisecond)
				}
			}
		}, l.Links.Heal)
		l.verify()
	})
}

// Produce responses are dropped, and in every second round the leader is also killed. Retries must
// be deduplicated and return the original offsets.
func TestLostProduceResponses(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		l := underLoad(t, harness.Options{Proxied: true})
		for round := range 4 {
			n := l.leader(false)
			unheard := func() {
				l.Links.Cut(n.Name, "client")
				l.awaitUnacknowledged(n)
			}
			if round%2 == 0 {
				l.fault(fmt.Sprintf("answers of node %d lost", n.ID), func() { unheard(); l.Links.Reset(n.Name, "client"); l.Links.Heal() }, func() {})
			} else {
				l.lose(n, fmt.Sprintf("answers of node %d lost, and SIGKILL", n.ID), func() { unheard(); n.Kill(); l.Links.Heal() }, n.Start)
			}
		}
		l.verify()
	})
}

// awaitUnacknowledged waits until a partition led by n has committed records whose acks have not
// reached the producer.
func (l *load) awaitUnacknowledged(n *harness.Node) {
	l.t.Helper()
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID = 4, -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: l.topic}}
	for p, leader := range harness.Leaders(l.t, []string{l.Nodes[n.ID%len(l.Nodes)].Kafka}, l.topic) {
		if int(leader) == n.ID {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: -1})
		}
	}
	past := fixture.DialRawDirect(l.t, n)
	testtool.Eventually(l.t, harness.StartLimit, func() error {
		resp := kmsg.NewPtrListOffsetsResponse()
		if err := past.RoundTrip(req, resp); err != nil {
			l.t.Fatal(err)
		}
		heard := map[int32]int64{}
		for _, a := range l.history.Acks() {
			heard[a.Partition] = max(heard[a.Partition], a.Offset+1)
		}
		for _, p := range resp.Topics[0].Partitions {
			if p.ErrorCode == 0 && p.Offset > heard[p.Partition] {
				return nil
			}
		}
		return fmt.Errorf("node %d has no unacknowledged records; acked offsets: %v", n.ID, heard)
	})
}
