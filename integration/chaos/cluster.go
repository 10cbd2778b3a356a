package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"maps"
	"math"
	"net/http"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/integration/rig/realdisk"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// This file starts the cluster that a plan needs, and queries its nodes. The embedded backend says what runs: kafka
// is Apache Kafka, zooKeeper its version 1.1.1, and compared any system of a side-by-side comparison. In
// harness.Options, Struck selects the binary with hooks for faults, and Proxied puts proxies on the links between the
// nodes. needs asks whether any kind of fault in the plan (kinds.go) has a property.

// cluster is the cluster under test, with a client for observing it.
type cluster struct {
	*harness.Cluster
	t      testing.TB
	client *kgo.Client
	backend
	earlier bool // bootstrapped with harness.Earlier
	voters  int
	disks   *realdisk.Set // nil without a fileSystem

	// absent holds the IDs of the nodes that have not joined yet, or were removed. impaired holds, by ID, the
	// nodes that have had a failing disk in this timed episode. Those need not stop cleanly, and if the value
	// is true, they may also exit by themselves.
	absent   sync.Map
	impaired sync.Map
}

// options returns the cluster that the plan needs.
func (c *cluster) options(p plan.Plan) harness.Options {
	o := harness.Options{Nodes: p.Machines(), Proxied: true, Struck: c.fileSystem == "", Kafka44: c.kafka && !c.zooKeeper, Kafka111: c.zooKeeper}
	o.Properties = map[string]string{"min.insync.replicas": fmt.Sprint(p.Config.MainShape().MinISR)}
	if c.compared {
		o.Struck, o.Ensemble = false, c.zooKeeper
		o.Proxied = needs(p, func(k kind) bool { return k.Links != plan.NoLinks })
		o.Binary = c.binary(c.t)
	} else { // roll segments, compact and take snapshots often enough to coincide with faults
		maps.Copy(o.Properties, map[string]string{
			"log.roll.ms":            "20000",
			"log.cleaner.backoff.ms": "2000",
			"metadata.log.max.record.bytes.between.snapshots": "32768",
		})
	}
	// A static quorum has three nodes, so a larger or changing cluster is formed by joins.
	if !c.kafka && (o.Nodes > 3 || needs(p, func(k kind) bool { return k.joined })) {
		o.Joined, o.Proxied = true, needs(p, func(k kind) bool { return k.Links != plan.NoLinks })
	}
	if p.Count("lose") > 0 || p.Strict && o.Joined {
		o.Properties["barnabas.voter.replace.after"] = "10s"
	}
	if !c.kafka && !c.earlier && !c.compared { // repeated faults must not keep a node demoted for the rest of the run
		o.Properties["slow.broker.probation.max.ms"] = "10000"
	}
	if !c.kafka && !c.compared { // many faults would end before the default session timeout, without a failover
		o.Properties["broker.session.timeout.ms"] = "2000"
	}
	if p.Count("last-year") > 0 { // otherwise a leader may reject the present as the future, as in Kafka
		o.Properties["log.message.timestamp.after.max.ms"] = fmt.Sprint(int64(math.MaxInt64))
	}
	kept, _ := c.adoptedDefaults(p.Config.Adopted) // the plan is valid
	maps.Copy(o.Properties, kept)
	maps.Copy(o.Properties, p.Config.Settings)
	return o
}

// startFor starts the cluster of a plan. If apart is set, Ctrl-C does not reach the nodes.
func (c *cluster) startFor(p plan.Plan, apart bool) {
	c.earlier, c.voters = needs(p, func(k kind) bool { return k.earlier }), p.Config.Voters
	o := c.options(p)
	c.Cluster = harness.Prepare(c.t, o)
	c.Apart = apart
	if c.fileSystem != "" {
		c.mountDisks(p.Config.Device)
	}
	startZooKeeperServers(c.Nodes)
	for _, n := range c.Nodes {
		c.configure(n, p)
		if n.ID > p.Config.Nodes {
			c.absent.Store(n.ID, true)
			continue
		}
		n.Start()
		if o.Joined && n.ID == 1 {
			n.Init()
		}
		if p.Count("rack") > 0 && n.ID == 3 { // one rack starts with a majority
			c.Node(1).AwaitVoters(3)
		}
	}
	c.AwaitServing()
	if c.voters != 3 {
		c.administer("cluster", "voters", fmt.Sprint(c.voters))
	}
	if p.Config.Adopted != "" && !c.kafka { // an adoption keeps this default in the metadata
		c.administer("config", "set", "broker", "all", "barnabas.legacy.assignment=client")
	}
	if !c.kafka {
		c.Node(1).AwaitVoters(c.voters)
	}
	c.client = harness.Client(c.t, c.Brokers(), kgo.AlwaysRetryEOF())
}

// administer retries a subcommand until it succeeds.
func (c *cluster) administer(args ...string) {
	testtool.Eventually(c.t, harness.StartLimit, func() error {
		_, err := harness.CLI(context.Background(), "", append(args, "-b", c.Node(1).Kafka)...)
		return err
	})
}

// configure selects a node's build, rack and log directories.
func (c *cluster) configure(n *harness.Node, p plan.Plan) {
	if c.earlier {
		earlier, _ := harness.Earlier(c.t)
		n.Use(earlier)
	}
	if p.Config.Racks > 0 {
		n.Configure(map[string]string{"broker.rack": fmt.Sprint("rack-", n.ID%p.Config.Racks)})
	} else if p.Count("rack") > 0 {
		n.Configure(map[string]string{"broker.rack": defaultRacks[n.ID-1 : n.ID]})
	}
	for dir := 2; dir <= p.Config.Dirs; dir++ {
		n.Configure(map[string]string{"log.dirs": fmt.Sprintf("%s,%s-%d", n.Property("log.dirs"), n.LogDirs()[0], dir)})
	}
}

// startNodes starts stopped nodes. Their ZooKeeper servers come first, because a broker needs their quorum.
func (c *cluster) startNodes(nodes ...*harness.Node) {
	startZooKeeperServers(nodes)
	for _, n := range nodes {
		c.startNode(n)
	}
}

func startZooKeeperServers(nodes []*harness.Node) {
	for _, n := range nodes {
		if n.ZooKeeperServer != nil {
			n.ZooKeeperServer.Start()
		}
	}
}

// processesOf returns all that runs on a node's host, the broker first.
func processesOf(n *harness.Node) []*harness.Node {
	if n.ZooKeeperServer == nil {
		return []*harness.Node{n}
	}
	return []*harness.Node{n, n.ZooKeeperServer}
}

// startNode starts a stopped node. Kafka 1.1 would exit while ZooKeeper has its former registration.
func (c *cluster) startNode(n *harness.Node) {
	if c.zooKeeper {
		conn, _, err := zk.Connect(strings.Split(n.ZooKeeper, ","), 30*time.Second, zk.WithLogger(log.New(io.Discard, "", 0)))
		if err != nil {
			c.t.Fatal(err)
		}
		defer conn.Close()
		testtool.Eventually(c.t, harness.StartLimit, func() error {
			registered, _, err := conn.Exists("/brokers/ids/" + n.Name)
			if registered {
				return fmt.Errorf("broker %d is still registered in ZooKeeper", n.ID)
			}
			return err
		})
	}
	n.Start()
}

// stopNode requires a clean shutdown, unless the node's disk is impaired.
func (c *cluster) stopNode(n *harness.Node) {
	if _, impaired := c.impaired.Load(n.ID); !impaired {
		for _, p := range processesOf(n) {
			p.Stop()
		}
		return
	}
	c.impaired.Store(n.ID, true)
	signalNode(n, syscall.SIGTERM)
	for begun := time.Now(); n.Alive() && time.Since(begun) < time.Minute; {
		time.Sleep(50 * time.Millisecond)
	}
	n.Kill()
}

// members returns the nodes that belong to the cluster, whether they run or not.
func (c *cluster) members() []*harness.Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *harness.Node) bool {
		_, absent := c.absent.Load(n.ID)
		return absent
	})
}

// addresses returns the Kafka addresses of the members.
func (c *cluster) addresses() (all []string) {
	for _, n := range c.members() {
		all = append(all, n.Kafka)
	}
	return all
}

// zooKeeperConnect returns the value of zookeeper.connect, or "" for Kafka 4.4.
func (c *cluster) zooKeeperConnect() string {
	if c.kafka {
		return c.Node(1).ZooKeeper
	}
	return c.ZooKeeper()
}

// next returns the member with the next ID, wrapping around.
func (c *cluster) next(node int) *harness.Node {
	members := c.members()
	return members[max(0, slices.IndexFunc(members, func(n *harness.Node) bool { return n.ID > node }))]
}

func (c *cluster) others(node int) []*harness.Node {
	return slices.DeleteFunc(c.members(), func(n *harness.Node) bool { return n.ID == node })
}

// targets returns the nodes that a step affects.
func (c *cluster) targets(s step) []*harness.Node {
	switch kinds[s.Kind].Scope {
	case plan.AllNodes:
		return c.members()
	case plan.OtherNodes:
		return c.others(s.node)
	case plan.Application:
		return nil
	}
	return []*harness.Node{c.Node(s.node)}
}

func (c *cluster) running() []*harness.Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *harness.Node) bool { return !n.Alive() })
}

// inReplicas returns the paths that match a pattern among the replicas in all log directories.
func inReplicas(n *harness.Node, pattern string) (paths []string) {
	for _, dir := range n.LogDirs() {
		found, _ := filepath.Glob(filepath.Join(dir, "partitions", pattern)) // the pattern is valid
		paths = append(paths, found...)
	}
	return paths
}

// replicaDir returns where a replica is, or else where it would be in the first log directory.
func (c *cluster) replicaDir(node int, topic string, partition int32) string {
	n, name := c.Node(node), fmt.Sprint(topic, "-", partition)
	return append(inReplicas(n, name), filepath.Join(n.LogDirs()[0], "partitions", name))[0]
}

func (c *cluster) mayExit(n *harness.Node) bool {
	mayExit, impaired := c.impaired.Load(n.ID)
	return impaired && mayExit.(bool)
}

// checkNoExits fails the run if a node exited unexpectedly. The next fault could restart it and
// hide the exit.
func (c *cluster) checkNoExits() {
	for _, n := range c.Nodes {
		if n.Ended() && !c.mayExit(n) {
			c.t.Fatalf("node %d exited unexpectedly:\n%s", n.ID, n.Log(5))
		}
	}
}

// silent is the result of leaderAt for a node that does not respond.
const silent = 0

// leaderAt returns the Raft leader according to one node, or a negative ID if it knows none.
func (c *cluster) leaderAt(ctx context.Context, node *kgo.Broker) int32 {
	if c.kafka && !c.zooKeeper {
		leader, _ := harness.QuorumLeader(ctx, node)
		return int32(leader)
	}
	req := kmsg.NewPtrMetadataRequest()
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
	if c.kafka {
		c.AwaitServing()
		harness.AwaitInSync(c.t, []string{n.Kafka})
		return
	}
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
