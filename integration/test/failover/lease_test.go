package failover

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
)

// leadWithOneFollower creates the topic "t" on the last node and node 1, and returns a function that
// writes a record to the former with acks=1.
func leadWithOneFollower(t *testing.T, c *harness.Cluster) func() kmsg.ProduceResponseTopicPartition {
	return leadWithFollower(t, c, c.Node(len(c.Nodes)), c.Node(1))
}

// leadWithFollower is leadWithOneFollower for any two nodes.
func leadWithFollower(t *testing.T, c *harness.Cluster, leader, follower *harness.Node) func() kmsg.ProduceResponseTopicPartition {
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(leader.ID), int32(follower.ID)}}}}}
	if _, err := create.RequestWith(t.Context(), harness.Client(t, c.Brokers())); err != nil {
		t.Fatal(err)
	}
	harness.AwaitInSync(t, c.Brokers(), "t")
	time.Sleep(time.Second) // the follower has fetched
	conn := fixture.DialRaw(t, leader.Kafka)
	return func() kmsg.ProduceResponseTopicPartition {
		request := fixture.ProduceRequest("t", 0, fixture.Batch([][]byte{[]byte("v")}, nil))
		request.Acks = 1
		response := request.ResponseKind().(*kmsg.ProduceResponse)
		if err := conn.RoundTrip(request, response); err != nil {
			t.Fatal(err)
		}
		return response.Topics[0].Partitions[0]
	}
}

func TestWritesRefusedWithoutALeaseAreNotInTheLog(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		write := leadWithOneFollower(t, c)
		c.Node(1).Kill()
		c.Node(2).Kill()
		appended, refused := 0, 0
		for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			switch err := kerr.ErrorForCode(write().ErrorCode); err {
			case nil, kerr.RequestTimedOut:
				appended++
			case kerr.NotLeaderForPartition:
				refused++
			default:
				t.Fatal(err)
			}
		}
		c.Node(2).Start()
		time.Sleep(10 * time.Second)
		if next := write(); refused == 0 || next.ErrorCode != 0 || next.BaseOffset != int64(appended) {
			t.Errorf("after %d appended and %d refused writes, the next gets offset %d and error %d", appended, refused, next.BaseOffset, next.ErrorCode)
		}
	})
}

// The quorum and the only follower fall silent. Node 4 has no replica, but shows that the leader is not cut off.
func TestIsolationIsDecidedForTheBroker(t *testing.T) {
	for name, want := range map[string]struct {
		silent       int
		refusesAfter time.Duration
	}{"connected": {3, 18 * time.Second}, "isolated": {4, 9500 * time.Millisecond}} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				c := harness.Start(t, harness.Options{Nodes: 5, Properties: map[string]string{"broker.session.timeout.ms": "9000", "cluster.heartbeat.timeout.ms": "6000"}})
				write := leadWithOneFollower(t, c)
				for _, n := range c.Nodes[:want.silent] {
					n.Pause()
					defer n.Resume()
				}
				began := time.Now()
				time.Sleep(5 * time.Second)
				err := kerr.ErrorForCode(write().ErrorCode)
				if took := time.Since(began); err != kerr.RequestTimedOut || (took-want.refusesAfter).Abs() > 2*time.Second {
					t.Errorf("%v after %v, want REQUEST_TIMED_OUT after %v", err, took, want.refusesAfter)
				}
				if err := kerr.ErrorForCode(write().ErrorCode); err != kerr.NotLeaderForPartition {
					t.Errorf("the next write: %v, want a refusal", err)
				}
			})
		})
	}
}

// wantStored checks that the topic "t" has the acknowledged records, and at most extra more.
func wantStored(t *testing.T, c *harness.Cluster, acknowledged, extra int) {
	t.Helper()
	harness.AwaitInSync(t, c.Brokers(), "t")
	stored := len(harness.ReadAll(t, c.Brokers(), "t", "final"))
	if acknowledged == 0 || stored < acknowledged || stored > acknowledged+extra {
		t.Errorf("%d records were acknowledged, and %d are stored", acknowledged, stored)
	}
}

// The controller fences a leader, and elects its only follower. That has either kept fetching, or is the controller
// itself, which makes its final fetch through the third node.
func TestCutLinkToTheControllerLosesNoAcksOneRecord(t *testing.T) {
	for name, controllerFollows := range map[string]bool{"a third node follows": false, "the controller follows": true} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true})
				controller := c.Node(harness.Controller(t, c.Brokers()))
				leader := c.Node(controller.ID%3 + 1)
				follower, unacknowledged := c.Node(leader.ID%3+1), 1 // it may have fetched the write that fails
				if controllerFollows {
					follower, unacknowledged = controller, 0
				}
				write := leadWithFollower(t, c, leader, follower)
				c.Links.Cut(leader.Name, controller.Name)
				c.Links.Cut(controller.Name, leader.Name)
				acknowledged := 0
				for end := time.Now().Add(time.Minute); write().ErrorCode == 0; time.Sleep(20 * time.Millisecond) {
					acknowledged++
					if time.Now().After(end) {
						t.Fatal("the leader was not replaced")
					}
				}
				c.Links.Heal()
				wantStored(t, c, acknowledged, unacknowledged)
			})
		})
	}
}

// A reassignment elects the follower while the leader is isolated for less than the session timeout.
func TestPlannedElectionWaitsForAnIsolatedLeader(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true, Properties: map[string]string{"broker.session.timeout.ms": "6000"}})
		controller := c.Node(harness.Controller(t, c.Brokers()))
		leader := c.Node(controller.ID%3 + 1)
		follower := c.Node(leader.ID%3 + 1)
		write := leadWithFollower(t, c, leader, follower)
		for _, other := range []*harness.Node{controller, follower} {
			c.Links.Cut(leader.Name, other.Name)
			c.Links.Cut(other.Name, leader.Name)
		}
		const acknowledged = 5
		for range acknowledged {
			if code := write().ErrorCode; code != 0 {
				t.Fatal(kerr.ErrorForCode(code))
			}
		}
		move := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		move.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: "t",
			Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{int32(follower.ID)}}}}}
		moved := move.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
		if err := fixture.DialRaw(t, controller.Kafka).RoundTrip(move, moved); err != nil || moved.Topics[0].Partitions[0].ErrorCode != 0 {
			t.Fatal(err, moved)
		}
		time.Sleep(4 * time.Second)
		c.Links.Heal()
		time.Sleep(5 * time.Second)
		wantStored(t, c, acknowledged, 0)
	})
}
