//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package operations

import (
	"errors"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// kafka-metadata-quorum shows the voters, and kafka-cluster unregister removes a stopped broker from
// listings and from the quorum. After a restart it is a broker and voter again. It has the cluster
// secret, so it needs no join token.
func TestUnregisteredBrokerMayReturn(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 3})
	one, three := c.Node(1), c.Node(3)
	testtool.Eventually(t, harness.StartLimit, func() error {
		if fixture.NodeKeys(t, three).First() {
			return errors.New("node 3 still has its pre-membership certificate")
		}
		return nil
	})
	cluster := func(args ...string) string {
		t.Helper()
		return harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.ClusterTool", "", append(args, "--bootstrap-server", one.Kafka)...)
	}
	quorum := func(asked *harness.Node) string {
		t.Helper()
		return harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.MetadataQuorumCommand", "", "--bootstrap-server", asked.Kafka, "describe", "--replication")
	}
	if members := quorum(three); strings.Count(members, "Follower") != 2 || strings.Count(members, "Leader") != 1 {
		t.Errorf("kafka-metadata-quorum shows\n%s", members)
	}
	three.Stop()
	fixture.WantContains(t, cluster("list-endpoints", "--include-fenced-brokers"), strings.Split(three.Kafka, ":")[1])
	fixture.WantContains(t, cluster("unregister", "--id", "3"), "Broker 3 is no longer registered.")
	if all := cluster("list-endpoints", "--include-fenced-brokers"); strings.Contains(all, strings.Split(three.Kafka, ":")[1]) {
		t.Errorf("an unregistered broker is listed:\n%s", all)
	}
	one.AwaitVoters(2)
	if members := quorum(one); strings.Contains(members, "Observer") {
		t.Errorf("an unregistered broker is listed as an observer:\n%s", members)
	}
	testtool.Eventually(t, harness.StartLimit, func() error { // Raft dials all its members
		return checkRaftAddresses(one, one.Property("cluster.listener"), c.Node(2).Property("cluster.listener"))
	})
	three.Start()
	c.AwaitServing()
	one.AwaitVoters(3)
}
