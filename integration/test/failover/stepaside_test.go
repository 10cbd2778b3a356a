package failover

import (
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// loadedCluster has three nodes with two log directories each, and one producer for each of some
// single-partition topics. With three replicas, the topics alternate between the directories.
type loadedCluster struct {
	*harness.Cluster
	t         *testing.T
	admin     *kadm.Client
	topics    []string
	producers []*harness.Producer
	histories []*check.History
}

// assignments returns six assignments of so many replicas, in which each broker leads twice in a row.
func assignments(replicas int) (all [][]int32) {
	for _, order := range [][]int32{{1, 2, 3}, {1, 3, 2}, {2, 3, 1}, {2, 1, 3}, {3, 1, 2}, {3, 2, 1}} {
		all = append(all, order[:replicas])
	}
	return all
}

func startLoaded(t *testing.T, replicas int, opts ...kgo.Opt) *loadedCluster {
	c := &loadedCluster{Cluster: harness.Prepare(t, harness.Options{Nodes: 3, Struck: true}), t: t}
	for _, n := range c.Nodes {
		n.Configure(map[string]string{"log.dirs": n.Property("log.dirs") + "," + filepath.Join(filepath.Dir(n.Config), "second")})
		n.Start()
	}
	c.AwaitServing()
	client := harness.Client(t, c.Brokers())
	c.admin = kadm.NewClient(client)
	opts = append(opts, kgo.MetadataMinAge(250*time.Millisecond), kgo.MetadataMaxAge(time.Second), kgo.ProduceRequestTimeout(2*time.Second), kgo.RequestTimeoutOverhead(time.Second))
	for i, brokers := range assignments(replicas) {
		topic, req := fmt.Sprint("t", i), kmsg.NewPtrCreateTopicsRequest()
		req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: brokers}}}}
		resp, err := req.RequestWith(t.Context(), client)
		if err == nil {
			err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
		}
		if err != nil {
			t.Fatal(err)
		}
		history := new(check.History)
		p := harness.Produce(t, c.Brokers(), topic, history, harness.ProducerOptions{Interval: 500 * time.Millisecond, Opts: opts})
		p.AwaitAcks(t, 1)
		c.topics, c.producers, c.histories = append(c.topics, topic), append(c.producers, p), append(c.histories, history)
	}
	return c
}

func (c *loadedCluster) hangSecondDisks(nodes ...int) {
	for _, n := range nodes {
		c.Node(n).Strike("disk=hung-syncs\ndir=" + c.Node(n).LogDirs()[1])
	}
}

func (c *loadedCluster) heal(nodes ...int) {
	for _, n := range nodes {
		c.Node(n).Strike("")
	}
}

// wantWrites checks that the topics with the given indexes, or else all, acknowledge a record within limit.
func (c *loadedCluster) wantWrites(limit time.Duration, indexes ...int) {
	c.t.Helper()
	deadline := time.Now().Add(limit)
	var waits sync.WaitGroup
	for i, p := range c.producers {
		if len(indexes) > 0 && !slices.Contains(indexes, i) {
			continue
		}
		waits.Go(func() {
			for before := p.Acked(); p.Acked() == before; time.Sleep(100 * time.Millisecond) {
				if time.Now().After(deadline) {
					c.t.Errorf("%s accepts no writes within %v: %v", p.Topic, limit, c.layout()[p.Topic])
					return
				}
			}
		})
	}
	waits.Wait()
}

// layout describes the leader and the ISR of each topic.
func (c *loadedCluster) layout() map[string]string {
	all := map[string]string{}
	for topic, p := range c.partitions() {
		all[topic] = fmt.Sprintf("leader %d in epoch %d, ISR %v", p.Leader, p.LeaderEpoch, p.ISR)
	}
	return all
}

func (c *loadedCluster) partitions() map[string]kadm.PartitionDetail {
	topics, err := c.admin.ListTopics(c.t.Context(), c.topics...)
	if err != nil {
		c.t.Error(err)
	}
	all := map[string]kadm.PartitionDetail{}
	for name, topic := range topics {
		all[name] = topic.Partitions[0]
	}
	return all
}

// wantNoLoss ends the faults and the load, and looks for each acknowledged record.
func (c *loadedCluster) wantNoLoss() {
	c.heal(1, 2, 3)
	harness.AwaitInSync(c.t, c.Brokers(), c.topics...)
	for i, p := range c.producers {
		p.Stop(c.t)
		time.Sleep(time.Second) // acks=1 records become visible
		if lost := check.NoLoss(c.histories[i].Acks(), harness.ReadAll(c.t, c.Brokers(), p.Topic, "final")); len(lost) > 0 {
			c.t.Errorf("%s lost %d records: %v", p.Topic, len(lost), lost[0])
		}
	}
}

func TestBriefSharedStallChangesNothing(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startLoaded(t, 3, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
		before := c.layout()
		c.hangSecondDisks(1, 2, 3)
		time.Sleep(18 * time.Second)
		if during := c.layout(); !maps.Equal(during, before) {
			t.Errorf("the stall changed %v to %v", before, during)
		}
		if out, err := fixture.RunCLI(t, "", "cluster", "health", "--insync", "-a", c.Node(1).Admin); err == nil || !strings.Contains(out, "only if the disk recovers") {
			t.Errorf("health --insync beside a stalled disk: %v\n%s", err, out)
		}
		c.heal(1, 2, 3)
		c.wantWrites(2 * time.Second)
		c.wantNoLoss()
	})
}

func TestSharedStallEndsOnTwoOfThreeNodes(t *testing.T) {
	for _, tc := range []struct {
		replicas      int
		stall, resume time.Duration
	}{{3, 11 * time.Second, 5 * time.Second}, {2, 18 * time.Second, 5 * time.Second}, {3, 40 * time.Second, 25 * time.Second}, {2, 40 * time.Second, 25 * time.Second}} {
		t.Run(fmt.Sprintf("%d replicas for %v", tc.replicas, tc.stall), func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				c := startLoaded(t, tc.replicas)
				c.hangSecondDisks(1, 2, 3)
				time.Sleep(tc.stall)
				c.heal(1, 2)
				c.wantWrites(tc.resume)
				c.wantNoLoss()
			})
		})
	}
}

func TestLastingStallSparesTheOtherDirectories(t *testing.T) {
	for name, tc := range map[string]struct {
		hung    []int
		stopped bool
		after   time.Duration
	}{"one node": {[]int{1}, false, 8 * time.Second}, "one node while another is stopped": {[]int{1}, true, 8 * time.Second}, "all nodes": {[]int{1, 2, 3}, false, 22 * time.Second}} {
		t.Run(name, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				c := startLoaded(t, 3)
				if tc.stopped {
					c.Node(3).Stop()
				}
				c.hangSecondDisks(tc.hung...)
				time.Sleep(tc.after)
				c.wantWrites(4*time.Second, 0, 2, 4)
				if tc.stopped {
					c.Node(3).Start()
				}
				c.wantNoLoss()
			})
		})
	}
}

func TestRollingRestartBesideADemotedBroker(t *testing.T) {
	for _, replicas := range []int{2, 3} {
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				c := startLoaded(t, replicas)
				c.Node(3).Strike("disk=slow")
				for n := 1; n <= 2; n++ {
					testtool.Eventually(t, time.Minute, func() error {
						for topic, p := range c.partitions() {
							if p.Leader == 3 || len(p.ISR) != 2 {
								return fmt.Errorf("%s: %v", topic, c.layout()[topic])
							}
						}
						return nil
					})
					for _, n := range c.Nodes {
						fixture.AwaitStatus(t, n, "/readyz?insync", http.StatusOK)
					}
					c.Node(n).Stop()
					c.wantWrites(3 * time.Second)
					c.Node(n).Start()
					fixture.AwaitStatus(t, c.Node(n), "/readyz?insync", http.StatusOK)
				}
				c.wantNoLoss()
			})
		})
	}
}

// No new connection can be opened on such a link, because a TLS handshake needs large packets.
func TestLeaderOnALinkThatDropsLargePacketsIsReplaced(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true})
		leader := c.Node(harness.Controller(t, c.Brokers()))
		other := c.Node(leader.ID%3 + 1)
		conn := fixture.DialZK(t, leader.ZooKeeper)
		time.Sleep(time.Minute)
		for _, n := range c.Nodes {
			if n != leader {
				c.Links.LimitPackets(leader.Name, n.Name, 1400)
			}
		}
		var write sync.WaitGroup
		defer write.Wait()
		defer conn.Close()
		write.Go(func() { _, _ = conn.Create("/large", make([]byte, 9000), 0, zk.WorldACL(zk.PermAll)) }) // its outcome is unknown
		time.Sleep(12 * time.Second)
		if now := harness.Controller(t, []string{other.Kafka}); now == leader.ID {
			t.Errorf("node %d still leads:\n%s", now, leader.Log(10))
		}
		fixture.AwaitLog(t, leader, "stepping down as Raft leader")
		c.Links.Heal()
		c.AwaitServing()
	})
}

// A segment roll holds its log's lock during a sync. If the check of leases waited for that lock, a
// deposed leader would go on acknowledging records in its other directory.
func TestHungSegmentRollDoesNotProlongAcksOne(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startLoaded(t, 3)
		rollOften := []kadm.AlterConfig{{Name: "segment.ms", Value: new("1")}}
		if _, err := c.admin.AlterTopicConfigs(t.Context(), rollOften, c.topics...); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		hung := c.Node(1)
		hung.Strike("disk=hung-syncs\ndir=" + hung.LogDirs()[0])
		time.Sleep(20 * time.Second)
		c.Node(2).Kill() // the others have no majority, so node 1 reopens its ports with stale metadata
		time.Sleep(5 * time.Second)
		for _, topic := range c.topics[:2] { // it led one in each directory
			req := fixture.ProduceRequest(topic, 0, fixture.Batch([][]byte{[]byte("doomed")}, nil))
			req.Acks = 1
			resp, conn := kmsg.ProduceResponse{Version: req.Version}, fixture.DialRaw(t, hung.Kafka)
			_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
			if err := conn.RoundTrip(req, &resp); err == nil && resp.Topics[0].Partitions[0].ErrorCode == 0 {
				t.Errorf("the deposed leader of %s acknowledged a record", topic)
			}
		}
		c.Node(2).Start()
		c.wantNoLoss()
	})
}
