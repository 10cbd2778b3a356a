// Package size measures how resource use scales: `make bench-size`. It adds brokers, partitions,
// groups and ZooKeeper sessions to one cluster in steps, and prints CPU and memory use after each.
// Finally it measures failovers. The results are in bench/SCALING.md.
package size

import (
	"flag"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

var (
	brokers    = flag.Int("brokers", 10, "final number of brokers")
	partitions = flag.Int("partitions", 10_000, "final number of partitions, with three replicas each")
	perTopic   = flag.Int("topic-size", 10, "partitions of each topic")
	groups     = flag.Int("groups", 2000, "final number of groups, with one member each")
	sessions   = flag.Int("sessions", 5000, "final number of ZooKeeper sessions")
	steps      = flag.Int("steps", 2, "number of steps in which each quantity grows")
	length     = flag.Duration("time", 20*time.Second, "length of a measurement, which follows a pause of half that")
	kills      = flag.Int("kills", 3, "number of times to kill the Raft leader, and another broker")
)

const replicas = 3

// cluster is the cluster under test and its current size.
type cluster struct {
	*harness.Cluster
	b     *testing.B
	admin *kadm.Client

	brokers, topics, groups, sessions int
	expelled                          atomic.Int64 // fenced members and expired sessions
}

func BenchmarkSize(b *testing.B) {
	c := &cluster{b: b, Cluster: harness.Prepare(b, harness.Options{Nodes: *brokers, Joined: true,
		Properties: map[string]string{"max.partitions": fmt.Sprint(max(*partitions, 1))}})}
	c.addBrokers(replicas)
	c.admin = kadm.NewClient(harness.Client(b, c.running()))
	fmt.Println("\n| brokers | partitions | groups | sessions | CPU: Raft leader | another node | all | memory: Raft leader | another node |")
	fmt.Println("|---:|---:|---:|---:|---:|---:|---:|---:|---:|")
	c.measure()
	for _, part := range []struct {
		add   func(until int)
		until int
	}{{c.addBrokers, *brokers}, {c.addTopics, *partitions / *perTopic}, {c.addGroups, *groups}, {c.addSessions, *sessions}} {
		for step := 1; step <= *steps && part.until > 0; step++ {
			part.add(part.until * step / *steps)
			c.measure()
		}
	}
	fmt.Println("\n| killed | partitions that it led | until all of them answer | started again, until all replicas are in sync |\n|---|---:|---:|---:|")
	for range *kills {
		c.kill("another node", c.Node(c.leader().ID%c.brokers+1))
		c.kill("the Raft leader", c.leader())
	}
	if n := c.expelled.Load(); n > 0 {
		b.Errorf("%d members and sessions were lost", n)
	}
}

func (c *cluster) running() []string { return c.Brokers()[:c.brokers] }

func (c *cluster) leader() *harness.Node { return c.Node(harness.Controller(c.b, c.running())) }

func (c *cluster) check(err error) {
	c.b.Helper()
	if err != nil {
		c.b.Fatal(err)
	}
}

func (c *cluster) addBrokers(until int) {
	for ; c.brokers < until; c.brokers++ {
		n := c.Nodes[c.brokers]
		if n.Start(); n.ID == 1 {
			n.Init()
		}
	}
	c.AwaitServing()
	c.Node(1).AwaitVoters(3)
}

func topic(i int) string { return fmt.Sprint("topic-", i) }

// addTopics returns when all replicas of each partition have a record.
func (c *cluster) addTopics(until int) {
	producer := harness.Client(c.b, c.running(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer producer.Close()
	var records []*kgo.Record
	flush := func() {
		c.check(producer.ProduceSync(c.b.Context(), records...).FirstErr())
		for i := 0; i < len(records); i += *perTopic { // or each metadata request would list all earlier topics
			producer.PurgeTopicsFromClient(records[i].Topic)
		}
		records = nil
	}
	for ; c.topics < until; c.topics++ {
		if len(records) >= 1000 {
			flush()
		}
		_, err := c.admin.CreateTopic(c.b.Context(), int32(*perTopic), replicas, nil, topic(c.topics))
		c.check(err)
		for p := range int32(*perTopic) {
			records = append(records, &kgo.Record{Topic: topic(c.topics), Partition: p, Value: []byte("first")})
		}
	}
	flush()
}

// measure prints a row. It fails if a leader changes meanwhile.
func (c *cluster) measure() {
	leader := []int{c.leader().Pid()}
	var others []int
	for _, n := range c.Nodes[:c.brokers] {
		if n.Pid() != leader[0] {
			others = append(others, n.Pid())
		}
	}
	epochs := c.epochs()
	time.Sleep(*length / 2)
	ofLeader, ofOthers := c.meter(leader), c.meter(others)
	time.Sleep(*length)
	leaderCPU, leaderMB := ofLeader()
	otherCPU, otherMB := ofOthers()
	fmt.Printf("| %d | %d | %d | %d | %.1f %% | %.1f %% | %.1f %% | %.0f MB | %.0f MB |\n", c.brokers, *perTopic*c.topics, c.groups, c.sessions,
		leaderCPU, otherCPU, leaderCPU+otherCPU*float64(len(others)), leaderMB, otherMB)
	if more := c.epochs() - epochs; more > 0 || c.leader().Pid() != leader[0] {
		c.b.Errorf("the cluster is unstable: %d partition leader elections; the Raft leader is node %d", more, c.leader().ID)
	}
}

// meter starts a measurement. The returned function gives the mean per process of CPU use in
// percent of a core, and of resident memory in MB.
func (c *cluster) meter(pids []int) func() (cpu, memory float64) {
	began := time.Now()
	before, err := measure.CPU(pids)
	c.check(err)
	return func() (cpu, memory float64) {
		after, err := measure.CPU(pids)
		c.check(err)
		size, err := measure.Resident(pids)
		c.check(err)
		n := float64(len(pids))
		return 100 * float64(after-before) / float64(time.Since(began)) / n, float64(size) / 1e6 / n
	}
}

// epochs is the sum of all leader epochs.
func (c *cluster) epochs() (sum int) {
	harness.AwaitInSync(c.b, c.running()).EachPartition(func(p kadm.PartitionDetail) { sum += int(p.LeaderEpoch) })
	return sum
}

// kill measures a node's failover and restart, then restores the preferred leaders.
func (c *cluster) kill(who string, victim *harness.Node) {
	var led []kadm.PartitionDetail
	harness.AwaitInSync(c.b, c.running()).EachPartition(func(p kadm.PartitionDetail) {
		if int(p.Leader) == victim.ID {
			led = append(led, p)
		}
	})
	rest := slices.DeleteFunc(c.running(), func(addr string) bool { return addr == victim.Kafka })
	client := harness.Client(c.b, rest)
	defer client.Close()
	_, err := kadm.NewClient(client).BrokerMetadata(c.b.Context())
	c.check(err)

	began := time.Now()
	victim.Kill()
	c.awaitSuccessors(client, led)
	answered := time.Since(began)
	began = time.Now()
	victim.Start()
	c.AwaitServing()
	harness.AwaitInSync(c.b, rest)
	fmt.Printf("| %s | %d | %.2f s | %.1f s |\n", who, len(led), answered.Seconds(), time.Since(began).Seconds())
	testtool.Eventually(c.b, harness.StartLimit, func() error {
		_, err := c.admin.ElectLeaders(c.b.Context(), kadm.ElectPreferredReplica, nil)
		return err
	})
	time.Sleep(*length / 2)
}
