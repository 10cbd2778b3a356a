package operations

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Three controller-only nodes create a cluster, and two brokers join it.
func TestControllerOnlyNodes(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 5, Joined: true})
		for _, n := range c.Nodes[:3] {
			n.Configure(map[string]string{"process.roles": "controller"})
			if n.Start(); n.ID == 1 {
				n.Init()
			}
		}
		c.Node(1).AwaitVoters(3)
		c.Node(4).Start()
		c.Node(5).Start()
		brokers := []string{c.Node(4).Kafka, c.Node(5).Kafka}
		testtool.Eventually(t, harness.StartLimit, func() error {
			out, err := fixture.RunCLI(t, "", "cluster", "status", "--bootstrap-server", brokers[0])
			words := strings.Join(strings.Fields(out), " ") + " "
			if err != nil || strings.Count(words, "no yes controller-only") != 2 || strings.Count(words, "yes yes") != 3 || !strings.Contains(words, "yes controller ") {
				return fmt.Errorf("want both brokers among three voters, and one of them leading: %v\n%s", err, out)
			}
			return nil
		})

		harness.CreateTopic(t, brokers, "t", 6, -1, nil)
		for _, p := range harness.AwaitInSync(t, brokers, "t")["t"].Partitions {
			if slices.Sort(p.Replicas); !slices.Equal(p.Replicas, []int32{4, 5}) {
				t.Errorf("partition %d has replicas %v", p.Partition, p.Replicas)
			}
		}
		admin := kadm.NewClient(harness.Client(t, brokers))
		if listed, err := admin.ListBrokers(t.Context()); err != nil || !slices.Equal(listed.NodeIDs(), []int32{4, 5}) {
			t.Errorf("Metadata lists %v, %v", listed, err)
		}
		moved, err := admin.AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{"t": {0: {4, 1}}})
		if err != nil || !errors.Is(moved["t"][0].Err, kerr.InvalidReplicaAssignment) {
			t.Errorf("reassignment to a controller-only node: %+v, %v", moved, err)
		}
		if conn, err := harness.Dial(t.Context(), "tcp", c.Node(1).Kafka); err == nil {
			conn.Close()
			t.Error("a controller-only node opened its Kafka listener")
		}
		session := fixture.DialZK(t, c.Node(1).ZooKeeper)
		if ids, _, err := session.Children("/brokers/ids"); err != nil || !slices.Equal(ids, []string{"4", "5"}) {
			t.Errorf("/brokers/ids has %v, %v", ids, err)
		}
		// The only findings allowed depend on the host: low disk space, and the temporary directory of the test.
		out, _ := fixture.RunCLI(t, "", "cluster", "doctor", "--admin", c.Node(1).Admin, "-o", "json")
		if !strings.Contains(out, `"brokers": 2,`) || strings.Count(out, `"what":`) != strings.Count(out, " free of ")+strings.Count(out, "data will not last") {
			t.Errorf("doctor:\n%s", out)
		}

		// The third vote lets the coordinator survive the loss of one of two brokers.
		leader := c.Node(harness.Controller(t, brokers))
		leader.Kill()
		testtool.Eventually(t, harness.StartLimit, func() error {
			return admin.CommitAllOffsets(t.Context(), "g", kadm.Offsets{"t": {0: {Topic: "t", LeaderEpoch: -1}}})
		})

		leader.Configure(map[string]string{"process.roles": "controller"})
		leader.Start()
		testtool.Eventually(t, harness.StartLimit, func() error {
			if leader.Alive() || leader.Logged("cannot change to process.roles=controller") == 0 {
				return errors.New("a broker with replicas was not refused as controller-only")
			}
			return nil
		})
	})
}

// A former ZooKeeper host has none of the brokers' settings in its file.
func TestControllerOnlyNodeFollowsTheBrokersSettings(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 2, Joined: true})
		broker, controller := c.Node(1), c.Node(2)
		broker.Configure(map[string]string{"delete.topic.enable": "false", "log.segment.delete.delay.ms": "3600000"})
		broker.Start()
		broker.Init()
		controller.Configure(map[string]string{"process.roles": "controller"})
		controller.Start()
		harness.CreateTopic(t, []string{broker.Kafka}, "t", 1, 1, nil)
		session := fixture.DialZK(t, controller.ZooKeeper)
		deleteTopic := func() error {
			_, err := session.Create("/admin/delete_topics/t", nil, 0, zk.WorldACL(zk.PermAll))
			return err
		}
		testtool.Eventually(t, harness.StartLimit, func() error {
			if exists, _, err := session.Exists("/brokers/topics/t"); err != nil || !exists {
				return fmt.Errorf("the controller-only node lacks the topic: %v", err)
			}
			return nil
		})
		if err := deleteTopic(); !errors.Is(err, zk.ErrNoAuth) {
			t.Fatalf("a deletion that the broker forbids returned %v", err)
		}

		broker.Stop()
		broker.Configure(map[string]string{"delete.topic.enable": "true"})
		broker.Start()
		testtool.Eventually(t, harness.StartLimit, deleteTopic)
		out, err := fixture.RunCLI(t, "", "topic", "undelete", "t", "--admin", broker.Admin)
		if err != nil {
			t.Errorf("the topic was not kept for the broker's delay: %v\n%s", err, out)
		}
	})
}
