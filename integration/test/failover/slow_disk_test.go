package failover

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// slowestDisk is just within the 2 s per sync that a cluster tolerates.
const slowestDisk = "sync=1950ms"

// logged returns the lines of all nodes' logs that contain text.
func (c *loadedCluster) logged(text string) (lines []string) {
	for _, n := range c.Nodes {
		for line := range strings.Lines(n.Log(100_000)) {
			if strings.Contains(line, text) {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

// awaitDemotion waits until a broker leads no partition.
func (c *loadedCluster) awaitDemotion(broker int) {
	testtool.Eventually(c.t, time.Minute, func() error {
		for topic, p := range c.partitions() {
			if int(p.Leader) == broker {
				return fmt.Errorf("%s: %v", topic, c.layout()[topic])
			}
		}
		return nil
	})
}

// Raft needs several syncs to store a new term, and names the new leader only afterwards.
func TestSlowRaftLeaderIsNotFencedByItsSuccessor(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startLoaded(t, 2)
		slow := harness.Controller(t, c.Brokers())
		c.Node(slow).Strike(slowestDisk)
		c.awaitDemotion(slow)
		time.Sleep(30 * time.Second)
		if harness.Controller(t, c.Brokers()) == slow {
			t.Errorf("node %d is still the Raft leader", slow)
		}
		if fenced := c.logged("fencing a broker"); len(fenced) > 0 {
			t.Error(fenced)
		}
		c.wantNoLoss()
	})
}

// Raft sends its first heartbeat after a tenth to a fifth of the heartbeat timeout. Until then, a node that is still
// storing the new term would not know where to send its broker heartbeats.
func TestSlowBrokerIsNotFencedAfterAFailoverWithALongHeartbeatTimeout(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		timeouts := map[string]string{"broker.session.timeout.ms": "9000", "cluster.heartbeat.timeout.ms": "10000"}
		c := &loadedCluster{Cluster: harness.Start(t, harness.Options{Nodes: 5, Struck: true, Properties: timeouts}), t: t}
		_, others := c.Voters()
		slow := others[0].ID // the election does not wait for it
		controller := harness.Controller(t, c.Brokers())
		c.Node(slow).Strike(slowestDisk)
		c.Node(controller).Pause()
		time.Sleep(90 * time.Second)
		fenced := c.logged("fencing a broker")
		if len(fenced) != 1 || !strings.Contains(fenced[0], fmt.Sprint("broker=", controller)) {
			t.Errorf("want one fencing, of the paused node %d, and none of the slow node %d: %v", controller, slow, fenced)
		}
	})
}

// A node applies no metadata while it stores a new term, so it must know its partitions' new leaders by then.
func TestSlowRaftLeaderKeepsReplicatingDuringItsHandover(t *testing.T) {
	for _, replicas := range []int{2, 3} {
		t.Run(fmt.Sprint("replicas=", replicas), func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				c := startLoaded(t, replicas)
				slow := harness.Controller(t, c.Brokers())
				c.Node(slow).Strike(slowestDisk)
				fixture.AwaitLog(t, c.Node(slow), "transferring Raft leadership")
				for range 5 {
					c.wantWrites(9 * time.Second) // less than replica.lag.time.max.ms
				}
				c.awaitDemotion(slow)
				c.wantNoLoss()
			})
		})
	}
}

func TestSlowBrokerKeepsThePartitionsThatNeedIt(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startLoaded(t, 3)
		setMinISR := func(value string) {
			if _, err := c.admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "min.insync.replicas", Value: &value}}, c.topics...); err != nil {
				t.Fatal(err)
			}
		}
		setMinISR("3")
		slow, before := harness.Controller(t, c.Brokers())%3+1, c.layout()
		c.Node(slow).Strike(slowestDisk)
		fixture.AwaitLog(t, c.Node(slow), "demoted=true")
		time.Sleep(30 * time.Second)
		if after := c.layout(); !maps.Equal(after, before) {
			t.Errorf("the demotion changed %v to %v", before, after)
		}
		setMinISR("2")
		c.awaitDemotion(slow)
		c.wantNoLoss()
	})
}

// A broker with a slow disk applies its registration later than the session timeout allows.
func TestSlowBrokerStaysRegistered(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startLoaded(t, 2)
		slow := c.Node(harness.Controller(t, c.Brokers())%3 + 1)
		slow.Strike(slowestDisk)
		slow.Pause()
		time.Sleep(9 * time.Second) // longer than the session timeout
		slow.Resume()
		time.Sleep(time.Minute)
		if fenced := c.logged("fencing a broker"); len(fenced) != 1 {
			t.Errorf("want one fencing, for the pause: %v", fenced)
		}
		c.wantNoLoss()
	})
}

// A slow broker applies the election of its successor late. Records that it appended meanwhile would
// have to be truncated, which takes eight syncs and holds up all its replicas.
func TestTransferFromASlowBrokerTruncatesNothing(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startLoaded(t, 2)
		slow := harness.Controller(t, c.Brokers())%3 + 1
		c.Node(slow).Strike("sync=800ms")
		c.awaitDemotion(slow)
		time.Sleep(30 * time.Second)
		if truncated := c.logged("log truncated"); len(truncated) > 0 {
			t.Error(truncated)
		}
		c.wantNoLoss()
	})
}

// A follower has one fetcher for all partitions of a leader.
func TestCompactionOnASlowFollowerDelaysNoOtherPartition(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startLoaded(t, 2)
		leader := harness.Controller(t, c.Brokers())
		slow := leader%3 + 1
		req := kmsg.NewPtrCreateTopicsRequest()
		req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "table", NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(leader), int32(slow)}}},
			Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: new("compact")}, {Name: "segment.ms", Value: new("20000")},
				{Name: "min.cleanable.dirty.ratio", Value: new("0")}, {Name: "min.insync.replicas", Value: new("1")}}}}
		client := harness.Client(t, c.Brokers(), kgo.DefaultProduceTopic("table"), kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
		if resp, err := req.RequestWith(t.Context(), client); err != nil || resp.Topics[0].ErrorCode != 0 {
			t.Fatal(resp, err)
		}
		time.Sleep(time.Second)
		c.Node(slow).Strike("sync=1200ms")
		for range 120 {
			if err := client.ProduceSync(t.Context(), kgo.KeyStringRecord("key", "value")).FirstErr(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		if c.Node(slow).Logged("log compacted", "topic=table") == 0 {
			t.Error("the follower has not compacted its log")
		}
		for _, topic := range c.topics {
			if c.Node(leader).Logged("ISR changed", "topic="+topic, fmt.Sprintf("to=[%d]", leader)) > 0 {
				t.Errorf("the follower has left the ISR of %s", topic)
			}
		}
		c.wantNoLoss()
	})
}

// A follower syncs once for each request, so the entries in one must not limit its rate.
func TestSlowFollowerKeepsUpWithTheMetadata(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Struck: true})
		leader := c.Node(harness.Controller(t, c.Brokers()))
		slow := c.Node(leader.ID%3 + 1)
		writer, reader := fixture.DialZK(t, leader.ZooKeeper), fixture.DialZK(t, slow.ZooKeeper)
		if _, err := writer.Create("/counter", nil, 0, zk.WorldACL(zk.PermAll)); err != nil {
			t.Fatal(err)
		}
		slow.Strike("disk=slow")
		const writes, perSecond = 1500, 200
		tick := time.NewTicker(time.Second / perSecond)
		defer tick.Stop()
		for range writes {
			<-tick.C
			if _, err := writer.Set("/counter", nil, -1); err != nil {
				t.Fatal(err)
			}
		}
		_, stat, err := reader.Get("/counter")
		if err != nil || writes-stat.Version > 2*perSecond {
			t.Errorf("the slow node has %d of %d writes: %v", stat.Version, writes, err)
		}
	})
}
