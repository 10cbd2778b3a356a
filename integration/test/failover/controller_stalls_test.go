package failover

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
)

// startWithSession returns a settled cluster with the session timeout of a migrated one.
func startWithSession(t *testing.T, session time.Duration) *harness.Cluster {
	c := harness.Start(t, harness.Options{Nodes: 3, Properties: map[string]string{"broker.session.timeout.ms": fmt.Sprint(session.Milliseconds())}})
	c.Node(1).AwaitVoters(3)
	time.Sleep(5 * time.Second)
	return c
}

// controllerOf returns the controller and its Raft term, as soon as a node names one.
func controllerOf(t *testing.T, c *harness.Cluster, asked *harness.Node) (controller *harness.Node, term int32) {
	t.Helper()
	conn, query := fixture.DialRaw(t, asked.Kafka), request.Quorum()
	for ; ; time.Sleep(50 * time.Millisecond) { // until the connection's deadline
		response := query.ResponseKind().(*kmsg.DescribeQuorumResponse)
		if err := conn.RoundTrip(query, response); err != nil {
			t.Fatal(err)
		}
		if len(response.Topics) > 0 && response.Topics[0].Partitions[0].LeaderID > 0 {
			p := response.Topics[0].Partitions[0]
			return c.Node(int(p.LeaderID)), p.LeaderEpoch
		}
	}
}

func after(c *harness.Cluster, n *harness.Node) *harness.Node { return c.Node(n.ID%3 + 1) }

// A node holds its ZooKeeper responses while it has no controller, and a client with a 6 s session gives up
// after 4 s of silence.
func TestZooKeeperClientsOfHealthyNodesOutlastAPausedController(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const pauses = 6
		c := startWithSession(t, 6*time.Second)
		var held []time.Duration
		for range pauses {
			controller, _ := controllerOf(t, c, c.Node(1))
			client := fixture.DialZK(t, after(c, controller).ZooKeeper)
			exists := func() {
				if _, _, err := client.Exists("/"); err != nil {
					t.Fatal(err)
				}
			}
			exists()
			controller.Pause()
			time.Sleep(time.Second) // the node now holds responses
			began := time.Now()
			exists()
			held = append(held, time.Since(began))
			controller.Resume()
			time.Sleep(10 * time.Second)
		}
		slices.Sort(held) // a split vote can delay a single election
		if median := held[pauses/2]; median > 2*time.Second {
			t.Errorf("responses were held for %v", held)
		}
	})
}

// After NOT_LEADER_OR_FOLLOWER, a consumer may request metadata from the unresponsive broker and block until its timeout.
func TestFetchesWaitForTheNextController(t *testing.T) {
	for name, tc := range map[string]struct {
		silent int
		want   error
	}{"a successor is elected": {1, nil}, "the quorum is lost": {2, kerr.NotLeaderForPartition}} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				const session = 6 * time.Second
				c := startWithSession(t, session)
				harness.CreateTopic(t, c.Brokers(), "t", 3, 3, nil)
				harness.AwaitInSync(t, c.Brokers(), "t")
				controller, _ := controllerOf(t, c, c.Node(1))
				leader := after(c, controller)
				fetch := kmsg.NewPtrFetchRequest()
				fetch.Version, fetch.MaxWaitMillis, fetch.MinBytes = 3, 100, 1
				fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "t"}}
				for partition, broker := range harness.Leaders(t, c.Brokers(), "t") {
					if int(broker) == leader.ID {
						fetch.Topics[0].Partitions = []kmsg.FetchRequestTopicPartition{{Partition: partition, PartitionMaxBytes: 1024}}
					}
				}
				conn := fixture.DialRaw(t, leader.Kafka)
				for _, n := range []*harness.Node{controller, after(c, leader)}[:tc.silent] {
					n.Pause()
					defer n.Resume()
				}
				var got error
				for began := time.Now(); got == nil && time.Since(began) < session; {
					response := fetch.ResponseKind().(*kmsg.FetchResponse)
					if err := conn.RoundTrip(fetch, response); err != nil {
						t.Fatal(err)
					}
					got = kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
					if took := time.Since(began); took > session+time.Second {
						t.Errorf("a fetch returned %v after the hosts fell silent", took)
					}
				}
				if got != tc.want {
					t.Errorf("got %v, want %v", got, tc.want)
				}
			})
		})
	}
}

// A voter reports its disk as blocked only after a heartbeat timeout, and seems idle until then. A leader that
// withdrew meanwhile would be fenced, and lose the acks=1 records that its followers could not store.
func TestLeaderDoesNotWithdrawForTheVotersHungDisks(t *testing.T) {
	for _, timeout := range []string{"800", "3900", "6000", "15000"} {
		t.Run("cluster.heartbeat.timeout.ms="+timeout, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				c := harness.Start(t, harness.Options{Nodes: 3, Struck: true, Properties: map[string]string{"cluster.heartbeat.timeout.ms": timeout}})
				c.Node(1).AwaitVoters(3)
				leader := c.Node(harness.Controller(t, c.Brokers()))
				admin := kadm.NewClient(harness.Client(t, c.Brokers()))
				for _, voter := range []*harness.Node{after(c, leader), after(c, after(c, leader))} {
					voter.Strike("disk=hung-syncs")
					defer voter.Strike("")
				}
				waiting, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				if _, err := admin.CreateTopic(waiting, 1, 1, nil, "t"); err == nil {
					t.Fatal("the hung disks did not delay the commit")
				}
				<-waiting.Done()
				if leader.Logged("stepping down as Raft leader") > 0 {
					t.Error("the leader withdrew, although its link works")
				}
			})
		})
	}
}
