package failover

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// strandedLeader leads a partition whose records no longer reach the followers, while its heartbeats
// still reach the controller.
type strandedLeader struct {
	t       *testing.T
	cluster *harness.Cluster
	leader  *harness.Node
	other   *harness.Node
}

func strandLeader(t *testing.T) *strandedLeader {
	c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true})
	controller := harness.Controller(t, c.Brokers())
	s := &strandedLeader{t: t, cluster: c, leader: c.Node(controller%3 + 1), other: c.Node(controller)}
	req := kmsg.NewPtrCreateTopicsRequest()
	replicas := []int32{int32(s.leader.ID), int32(controller), int32(s.leader.ID%3 + 1)}
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}}}}
	if resp, err := req.RequestWith(t.Context(), harness.Client(t, c.Brokers())); err != nil || resp.Topics[0].ErrorCode != 0 {
		t.Fatal(resp, err)
	}
	s.awaitWrite()
	for _, n := range c.Nodes {
		if n != s.leader {
			c.Links.LimitPackets(s.leader.Name, n.Name, 8950)
		}
	}
	if err := s.write(s.leader, -1, make([]byte, 12_000)); err == nil {
		t.Fatal("the large record was replicated")
	}
	time.Sleep(45 * time.Second)
	if err := s.write(s.leader, -1, []byte("rejected")); !errors.Is(err, kerr.NotEnoughReplicas) {
		t.Fatalf("acks=all: %v, want NOT_ENOUGH_REPLICAS", err)
	}
	return s
}

func (s *strandedLeader) write(to *harness.Node, acks int16, value []byte) error {
	req := fixture.ProduceRequest("t", 0, fixture.Batch([][]byte{value}, nil))
	req.Acks, req.TimeoutMillis = acks, 2000
	conn := fixture.DialRaw(s.t, to.Kafka)
	defer conn.Close()
	var resp kmsg.ProduceResponse
	resp.Version = req.Version
	if err := conn.RoundTrip(req, &resp); err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func (s *strandedLeader) awaitWrite() {
	testtool.Eventually(s.t, time.Minute, func() error {
		leader := harness.Leaders(s.t, []string{s.other.Kafka}, "t")[0]
		if leader < 0 {
			return kerr.LeaderNotAvailable
		}
		return s.write(s.cluster.Node(int(leader)), -1, []byte("committed"))
	})
}

// As on Kafka 4.4, the leader stays and rejects acks=all. Replacing it would truncate the acks=1 records.
func TestStrandedLeaderIsReportedAndLosesNothing(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		s := strandLeader(t)
		const value = "acknowledged by the leader alone"
		if err := s.write(s.leader, 1, []byte(value)); err != nil {
			t.Fatal(err)
		}
		out, err := fixture.RunCLI(t, "", "cluster", "doctor", "-a", s.other.Admin)
		if err == nil {
			t.Error("doctor passed")
		}
		fixture.WantContains(t, out, "t-0", fmt.Sprintf("check the network of broker %d for packet loss or an MTU mismatch", s.leader.ID))

		s.cluster.Links.Heal()
		s.awaitWrite()
		fixture.WantContains(t, fixture.AwaitCLI(t, value, "consume", "--topic", "t", "--from-beginning", "--exit-at-end", "-b", s.other.Kafka), "committed")
	})
}

func TestStoppingAStrandedLeaderResumesWrites(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		s := strandLeader(t)
		s.leader.Stop()
		s.awaitWrite()
	})
}

// A new connection takes three round trips, which together exceed the timeout of a Raft request.
func TestDistantVoterRejoins(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true})
		distant := c.Node(harness.Controller(t, c.Brokers())%3 + 1)
		distant.Stop()
		for _, n := range c.Nodes {
			if n != distant {
				c.Links.Delay(distant.Name, n.Name, 190*time.Millisecond)
				c.Links.Delay(n.Name, distant.Name, 190*time.Millisecond)
			}
		}
		distant.Start()
		fixture.AwaitStatus(t, distant, "/readyz", http.StatusOK)
	})
}
