//go:build compat

package groups

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

const brokers = 3

// properties keep either system from changing topics or leaders outside the schedule.
var properties = map[string]string{"auto.create.topics.enable": "false", "auto.leader.rebalance.enable": "false", "offsets.topic.num.partitions": "3"}

// cluster is either system. Its broker IDs start at 1.
type cluster struct {
	t                *testing.T
	kafka, zooKeeper []string
	restart          func(broker int)
	admin            *pool
	console          string // an admin address of barnabas, or ""
}

func startKafka(t *testing.T) *cluster { return startKafkaWith(t, brokers, properties) }

func startKafkaWith(t *testing.T, size int, properties map[string]string) *cluster {
	c := reference.NewCluster(t, reference.Layout{Release: "1.1.1", Brokers: size, Properties: func(h *reference.Host) []string {
		lines := []string{fmt.Sprint("broker.id=", h.ID+1)}
		for key, value := range properties {
			lines = append(lines, key+"="+value)
		}
		return lines
	}})
	c.StartZooKeeper()
	c.StartKafka(c.Brokers[0]) // it becomes the controller
	c.StartKafka(c.Brokers[1:]...)
	// Clients derive their connect timeout from the number of addresses.
	return newCluster(t, c.Bootstrap(), slices.Repeat(c.ZooKeeperAddrs(), size), func(broker int) {
		c.StopKafka(syscall.SIGTERM, c.Brokers[broker])
		c.StartKafka(c.Brokers[broker])
	})
}

func startBarnabas(t *testing.T) *cluster { return startBarnabasWith(t, brokers, properties) }

func startBarnabasWith(t *testing.T, size int, properties map[string]string) *cluster {
	c := harness.Start(t, harness.Options{Nodes: size, Properties: properties})
	started := newCluster(t, c.Brokers(), strings.Split(c.ZooKeeper(), ","), func(broker int) {
		c.Nodes[broker].Stop()
		c.Nodes[broker].Start()
	})
	started.console = c.Nodes[0].Admin
	return started
}

// newCluster makes the first broker the controller, so that its restart moves the same partitions
// on both systems.
func newCluster(t *testing.T, kafka, zooKeeper []string, restart func(int)) *cluster {
	c := &cluster{t: t, kafka: kafka, zooKeeper: zooKeeper, restart: restart, admin: newPool("admin", kafka)}
	t.Cleanup(c.admin.close)
	testtool.Eventually(t, harness.StartLimit, func() error {
		controller := c.awaitHealthy().controller
		if controller == 0 {
			return nil
		}
		restart(controller)
		return fmt.Errorf("broker %d is the controller", controller+1)
	})
	testtool.Eventually(t, harness.StartLimit, func() error { // creates the offsets topic
		resp, err := call[*kmsg.FindCoordinatorResponse](c.admin, 0, &kmsg.FindCoordinatorRequest{CoordinatorKey: "any"})
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	return c
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (c *cluster) awaitHealthy() (m metadata) {
	testtool.Eventually(c.t, harness.StartLimit, func() (err error) {
		for broker := range c.kafka {
			m, err = c.admin.metadata(broker)
			if !m.healthy {
				return fmt.Errorf("broker %d reports %+v: %v", broker+1, m, err)
			}
		}
		return nil
	})
	return m
}

// restartInTurn restarts each broker cleanly, once the previous one is in sync again.
func (c *cluster) restartInTurn() {
	for broker := range c.kafka {
		c.restart(broker)
		c.awaitHealthy()
		time.Sleep(deployStep)
	}
}

func (c *cluster) partitions() []partition {
	return slices.Collect(maps.Keys(c.awaitHealthy().leaders))
}

// replicasFrom lists all brokers, starting at an index.
func (c *cluster) replicasFrom(first int32) (replicas []int32) {
	size := int32(len(c.kafka))
	for i := range size {
		replicas = append(replicas, (first+i)%size+1)
	}
	return replicas
}

const adminTimeoutMs = 20_000

func (c *cluster) createTopic(name string, partitions int32) {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for p := range partitions {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: c.replicasFrom(p)})
	}
	testtool.Eventually(c.t, time.Minute, func() error { // Kafka acknowledges a deletion before it has finished
		resp, err := call[*kmsg.CreateTopicsResponse](c.admin, c.awaitHealthy().controller,
			&kmsg.CreateTopicsRequest{TimeoutMillis: adminTimeoutMs, Topics: []kmsg.CreateTopicsRequestTopic{topic}})
		must(c.t, err)
		return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	})
}

func (c *cluster) addPartition(name string, number int32) {
	resp, err := call[*kmsg.CreatePartitionsResponse](c.admin, c.awaitHealthy().controller,
		&kmsg.CreatePartitionsRequest{TimeoutMillis: adminTimeoutMs, Topics: []kmsg.CreatePartitionsRequestTopic{
			{Topic: name, Count: number + 1, Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: c.replicasFrom(number)}}}}})
	must(c.t, err)
	must(c.t, kerr.ErrorForCode(resp.Topics[0].ErrorCode))
}

func (c *cluster) deleteTopic(name string) {
	resp, err := call[*kmsg.DeleteTopicsResponse](c.admin, c.awaitHealthy().controller,
		&kmsg.DeleteTopicsRequest{TimeoutMillis: adminTimeoutMs, TopicNames: []string{name}})
	must(c.t, err)
	must(c.t, kerr.ErrorForCode(resp.Topics[0].ErrorCode))
}

// restrictTopic leaves clients at most the permission to describe a topic.
func (c *cluster) restrictTopic(name string, describable bool) {
	principal := "User:other"
	if describable {
		principal = "User:*"
	}
	resp, err := call[*kmsg.CreateACLsResponse](c.admin, 0, &kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: name, Principal: principal, Host: "*",
		Operation: kmsg.ACLOperationDescribe, PermissionType: kmsg.ACLPermissionTypeAllow}}})
	must(c.t, err)
	must(c.t, kerr.ErrorForCode(resp.Results[0].ErrorCode))
}

// saveHistory stores what `barnabas group explain` would show.
func (c *cluster) saveHistory(group, dir string) {
	if c.console == "" {
		return
	}
	resp, err := harness.HTTP.Get("http://" + c.console + "/v1/groups/" + group + "/rebalances")
	must(c.t, err)
	defer resp.Body.Close()
	history, err := io.ReadAll(resp.Body)
	must(c.t, err)
	must(c.t, os.WriteFile(filepath.Join(dir, "rebalances.json"), history, 0o644))
}

// moveLeaders gives each partition of a topic a new leader, as Kafka's ZooKeeper-based tools do.
func (c *cluster) moveLeaders(topic string) {
	var moves []map[string]any
	want := c.awaitHealthy().leaders
	maps.DeleteFunc(want, func(p partition, _ int) bool { return p.Topic != topic })
	for p := range want {
		replicas := c.replicasFrom(p.Number + 2)
		moves, want[p] = append(moves, map[string]any{"topic": topic, "partition": p.Number, "replicas": replicas}), int(replicas[0]-1)
	}
	plan, err := json.Marshal(map[string]any{"version": 1, "partitions": moves})
	must(c.t, err)
	conn, _, err := zk.Connect(c.zooKeeper, 30*time.Second, zk.WithLogInfo(false))
	must(c.t, err)
	defer conn.Close()
	for _, request := range []string{"/admin/reassign_partitions", "/admin/preferred_replica_election"} {
		_, err := conn.Create(request, plan, 0, zk.WorldACL(zk.PermAll))
		must(c.t, err)
		testtool.Eventually(c.t, time.Minute, func() error {
			if pending, _, err := conn.Exists(request); !pending {
				return err
			}
			return fmt.Errorf("%s is pending", request)
		})
	}
	testtool.Eventually(c.t, time.Minute, func() error {
		for p, leader := range c.awaitHealthy().leaders {
			if p.Topic == topic && leader != want[p] {
				return fmt.Errorf("broker %d still leads %v", leader+1, p)
			}
		}
		return nil
	})
}
