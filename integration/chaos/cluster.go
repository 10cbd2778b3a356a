package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/realdisk"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// cluster is the cluster under test, with a client for observing it.
type cluster struct {
	*harness.Cluster
	t       testing.TB
	client  *kgo.Client
	kafka   bool // it is Apache Kafka, in place of barnabas
	earlier bool // bootstrapped with harness.Earlier

	settings   map[string]string // overrides the configuration of every node
	fileSystem string            // of real disks; empty if the brokers simulate disk faults
	disks      *realdisk.Set     // nil without a fileSystem
}

// startFor starts the cluster that the plan needs. If apart is set, Ctrl-C does not reach the
// nodes.
func (c *cluster) startFor(plan []step, apart bool) {
	o := harness.Options{Nodes: 3, Proxied: true, Struck: c.fileSystem == "", Kafka44: c.kafka, Properties: map[string]string{"min.insync.replicas": "2",
		// Roll segments, compact and take snapshots often enough to coincide with faults.
		"log.roll.ms": "20000", "log.cleaner.backoff.ms": "2000", "metadata.log.max.record.bytes.between.snapshots": "32768"}}
	if slices.ContainsFunc(plan, func(s step) bool { return kinds[s.kind].machines }) {
		o.Nodes, o.Joined, o.Proxied = maxNodes, true, false
		o.Properties["barnabas.voter.replace.after"] = "10s"
	}
	maps.Copy(o.Properties, c.settings)
	c.Cluster = harness.Prepare(c.t, o)
	c.Apart = apart
	if c.fileSystem != "" {
		c.mountDisks()
	}
	if c.earlier = slices.ContainsFunc(plan, func(s step) bool { return kinds[s.kind].earlier }); c.earlier {
		earlier, _ := harness.Earlier(c.t)
		for _, n := range c.Nodes {
			n.Use(earlier)
		}
	}
	racked := slices.ContainsFunc(plan, func(s step) bool { return s.kind == "rack" })
	for _, n := range c.Nodes {
		if !c.kafka && !c.earlier { // repeated faults must not keep a node demoted for the rest of the run
			n.Configure(map[string]string{"slow.broker.probation.max.ms": "10000"})
		}
		if racked {
			n.Configure(map[string]string{"broker.rack": racks[n.ID-1]})
		}
		if !slices.ContainsFunc(plan, func(s step) bool { return s.kind == "join" && s.node == n.ID }) {
			n.Start()
		}
		if o.Joined && n.ID == 1 {
			n.Init()
		}
		if racked && n.ID == 3 { // one rack starts with a majority
			c.Node(1).AwaitVoters(3)
		}
	}
	c.AwaitServing()
	if !c.kafka {
		c.Node(1).AwaitVoters(3)
	}
	c.client = harness.Client(c.t, c.Brokers(), kgo.AlwaysRetryEOF())
}

// next returns the node with the next ID, wrapping around.
func (c *cluster) next(node int) *harness.Node { return c.Node(node%len(c.Nodes) + 1) }

func (c *cluster) others(node int) []*harness.Node {
	return slices.Delete(slices.Clone(c.Nodes), node-1, node)
}

// targets returns the nodes that a step affects.
func (c *cluster) targets(s step) []*harness.Node {
	switch kinds[s.kind].scope {
	case allNodes:
		return c.Nodes
	case theOthers:
		return c.others(s.node)
	}
	return []*harness.Node{c.Node(s.node)}
}

func (c *cluster) running() []*harness.Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *harness.Node) bool { return !n.Alive() })
}

func (c *cluster) replicaDir(node int, topic string, partition any) string {
	return filepath.Join(c.Node(node).Property("log.dirs"), "partitions", fmt.Sprintf("%s-%v", topic, partition))
}

// checkNoExits fails the run if a node exited unexpectedly. The next fault could restart it and
// hide the exit.
func (c *cluster) checkNoExits() {
	for _, n := range c.Nodes {
		if n.Ended() {
			c.t.Fatalf("node %d exited unexpectedly:\n%s", n.ID, n.Log(5))
		}
	}
}

// silent is the result of leaderAt for a node that does not respond.
const silent = 0

// leaderAt returns the Raft leader according to one node, or a negative ID if it knows none.
func (c *cluster) leaderAt(ctx context.Context, node *kgo.Broker) int32 {
	if c.kafka {
		leader, _ := harness.QuorumLeader(ctx, node)
		return int32(leader)
	}
	req := kmsg.NewPtrMetadataRequest() // the earlier build does not describe its quorum
	req.Topics = []kmsg.MetadataRequestTopic{}
	resp, err := req.RequestWith(ctx, node)
	if err != nil {
		return silent
	}
	return resp.ControllerID
}

// metadataAt sends a Metadata request to one node.
func (c *cluster) metadataAt(n *harness.Node, topics ...string) (*kmsg.MetadataResponse, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	req := kmsg.NewPtrMetadataRequest()
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return req.RequestWith(ctx, c.client.SeedBrokers()[n.ID-1])
}

// awaitReady waits until the node is ready and all its replicas are in sync.
func (c *cluster) awaitReady(n *harness.Node) {
	testtool.Eventually(c.t, harness.StartLimit, func() error {
		c.checkNoExits()
		resp, err := adminClient.Get("http://" + n.Admin + "/readyz?insync")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if why, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
			return fmt.Errorf("node %d is not ready: %s", n.ID, why)
		}
		return nil
	})
}

// awaitMoves waits until each partition has been seen without a reassignment. The timeout restarts
// whenever one completes, to allow for a busy machine.
func (c *cluster) awaitMoves(moving kadm.TopicsSet) {
	for len(moving) > 0 {
		testtool.Eventually(c.t, harness.StartLimit, func() error {
			left, err := kadm.NewClient(c.client).ListPartitionReassignments(context.Background(), moving)
			if err != nil {
				return err
			}
			before := moving
			moving = nil
			left.Each(func(r kadm.ListPartitionReassignmentsResponse) { moving.Add(r.Topic, r.Partition) })
			if reflect.DeepEqual(moving, before) {
				return fmt.Errorf("reassignments still in progress: %v", moving)
			}
			return nil
		})
	}
}
