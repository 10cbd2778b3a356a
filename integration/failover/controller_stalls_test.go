package failover

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/integration/internal/virtual"
	"github.com/barnabas-mq/barnabas/internal/request"
)

// startWithSession returns a settled cluster whose heartbeat timeout follows from its session timeout.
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

// wantElection checks that one of candidates wins an election within limit of the end of fault, which must
// restart none of them.
func wantElection(t *testing.T, candidates []*harness.Node, limit time.Duration, fault func()) {
	t.Helper()
	elections := func() (n int) {
		for _, node := range candidates {
			n += node.Logged("election won")
		}
		return n
	}
	before := elections()
	fault()
	for began := time.Now(); elections() == before; time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > limit {
			t.Fatalf("no controller was elected within %v", limit)
		}
	}
}

// Each move of the controller restarts the sessions of all group members.
func TestControllerRidesThroughStalls(t *testing.T) {
	const stall = 3500 * time.Millisecond
	for _, session := range []time.Duration{6 * time.Second, 18 * time.Second} {
		t.Run(session.String(), func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				c := startWithSession(t, session)
				_, term := controllerOf(t, c, c.Node(1))
				for i := range 9 {
					c.Nodes[i%3].Pause()
					time.Sleep(stall)
					c.Nodes[i%3].Resume()
					time.Sleep(2070 * time.Millisecond) // no multiple of the heartbeat interval
				}
				if _, now := controllerOf(t, c, c.Node(1)); now != term {
					t.Errorf("the term rose from %d to %d", term, now)
				}
			})
		})
	}
}

func TestLongSessionTimeoutDelaysOnlyTheElectionAfterASilence(t *testing.T) {
	const session = 18 * time.Second
	for name, test := range map[string]func(t *testing.T, c *harness.Cluster, controller *harness.Node){
		"silent controller": func(t *testing.T, c *harness.Cluster, controller *harness.Node) {
			defer controller.Resume()
			wantElection(t, c.Nodes, 5500*time.Millisecond, controller.Pause) // before a ZooKeeper session of 6 s ends
		},
		"killed controller": func(t *testing.T, c *harness.Cluster, controller *harness.Node) {
			wantElection(t, c.Nodes, time.Second, controller.Kill)
		},
		"quorum returns": func(t *testing.T, c *harness.Cluster, controller *harness.Node) {
			followers := []*harness.Node{after(c, controller), after(c, after(c, controller))}
			wantElection(t, c.Nodes, 3*time.Second, func() {
				followers[0].Pause()
				followers[1].Pause()
				time.Sleep(session) // the controller steps down
				followers[0].Resume()
				followers[1].Resume()
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				c := startWithSession(t, session)
				controller, _ := controllerOf(t, c, c.Node(1))
				test(t, c, controller)
			})
		})
	}
}

// In the second start, the node with the longer log comes first, so its first request for a pre-vote finds nobody.
func TestLongSessionTimeoutDoesNotDelayAStart(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		began := time.Now()
		c := startWithSession(t, time.Minute)
		if took := time.Since(began); took > 20*time.Second {
			t.Errorf("the first start took %v", took)
		}
		controller, _ := controllerOf(t, c, c.Node(1))
		behind := after(c, controller)
		behind.Kill()
		time.Sleep(10 * time.Second) // the others commit that it was fenced
		controller.Kill()
		after(c, behind).Kill()
		controller.Start()
		time.Sleep(3 * time.Second)
		wantElection(t, []*harness.Node{controller}, 3*time.Second, behind.Start)
	})
}

// During a rolling upgrade, some nodes still expect a heartbeat within 800 ms.
func TestControllerKeepsFollowersWithAShorterTimeout(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startWithSession(t, 18*time.Second)
		controller, term := controllerOf(t, c, c.Node(1))
		for follower := after(c, controller); follower != controller; follower = after(c, follower) {
			follower.Stop()
			follower.Configure(map[string]string{"cluster.heartbeat.timeout.ms": "800"})
			follower.Start()
			c.AwaitServing()
		}
		time.Sleep(time.Minute)
		if _, now := controllerOf(t, c, controller); now != term {
			t.Errorf("the term rose from %d to %d", term, now)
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
