package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A comparison measures each cluster only through its client ports, so that all are measured alike.
//
// This file takes those measures while the plan's faults play. C1, C13 and C21 name checks of the report (checks.go),
// and c.load is the built-in workload of `barnabas verify`.

const (
	ofCluster = "cluster" // the subject of its measures
	// sessionTimeout is the default of Kafka's ZooKeeper-based clients.
	sessionTimeout = 6 * time.Second
	// doctorGrace is how long `cluster doctor` may still report a fault after all replicas are in sync.
	doctorGrace = 20 * time.Second
)

// playAndMeasure is play for a compared system.
func (c *chaos) playAndMeasure(ctx context.Context) {
	measuring, stop := context.WithCancel(context.Background())
	defer stop()
	var disconnections atomic.Int64
	servers := c.cluster.zooKeeperServers()
	for _, server := range servers {
		c.countDisconnections(measuring, server, &disconnections)
	}
	var leaderChanges int
	var counting sync.WaitGroup
	counting.Go(func() { leaderChanges = c.countLeaderChanges(measuring) })
	c.play(ctx)
	c.t.try("C13: ", func() { harness.AwaitInSync(&c.t, c.cluster.addresses()) })
	if servers != nil {
		c.measures = append(c.measures, audit.Disconnections.Of(ofCluster, int(disconnections.Load())))
	}
	stop()
	counting.Wait()
	c.measures = append(c.measures, audit.LeaderChanges.Of(ofCluster, leaderChanges))
	if !c.cluster.kafka {
		c.checkDoctor()
	}
}

func (c *cluster) zooKeeperServers() (addresses []string) {
	for _, n := range c.Nodes[:3] { // Kafka's ensemble has no more
		if n.ZooKeeperServer != nil {
			addresses = append(addresses, n.ZooKeeperServer.ZooKeeper)
		} else if !c.kafka {
			addresses = append(addresses, n.ZooKeeper)
		}
	}
	return addresses
}

// countDisconnections keeps a session on one server until ctx ends, and counts how often it is disconnected.
func (c *chaos) countDisconnections(ctx context.Context, server string, count *atomic.Int64) {
	var connected atomic.Bool
	conn, _, err := zk.Connect([]string{server}, sessionTimeout, zk.WithLogger(log.New(io.Discard, "", 0)), zk.WithEventCallback(func(e zk.Event) {
		wasConnected := connected.Swap(e.State == zk.StateHasSession)
		if wasConnected && e.State != zk.StateHasSession {
			count.Add(1)
		}
	}))
	if err != nil {
		c.t.Fatal(err)
	}
	context.AfterFunc(ctx, conn.Close)
	testtool.Eventually(&c.t, harness.StartLimit, func() error {
		_, _, err := conn.Exists("/")
		return err
	})
}

// countLeaderChanges samples the leaders of the run's partitions at the controller until ctx ends.
func (c *chaos) countLeaderChanges(ctx context.Context) (changes int) {
	topics := slices.Clone(c.injector.topics)
	for _, t := range c.Topics {
		if !t.RetainsAll() {
			topics = append(topics, t.Names()...)
		}
	}
	leaders := map[string]int32{}
	for more := true; more; more = clock.Sleep(ctx, 250*time.Millisecond) {
		m, err := c.cluster.metadataAt(c.cluster.Node(c.watcher.responsive(max(c.watcher.raftLeader(), 1))), topics...)
		if err != nil {
			continue
		}
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				name := fmt.Sprint(*t.Topic, "-", p.Partition)
				before, known := leaders[name]
				if p.Leader < 0 || p.Leader == before {
					continue
				}
				leaders[name] = p.Leader
				if known {
					changes++
				}
			}
		}
	}
	return changes
}

// checkDoctor (C21) runs the system's own `cluster doctor` while the applications still work.
func (c *chaos) checkDoctor() {
	c.ran("C21")
	complaints := c.cluster.complaints()
	for begun := time.Now(); complaints != nil && time.Since(begun) < doctorGrace; {
		time.Sleep(2 * time.Second)
		complaints = c.cluster.complaints()
	}
	for _, what := range complaints {
		c.t.Errorf("C21: %s", what)
	}
}

// complaints returns the errors and warnings of `cluster doctor`.
func (c *cluster) complaints() (all []string) {
	out, exit := exec.Command(c.binary(c.t), "cluster", "doctor", "-o", "json", "-a", c.Node(1).Admin).Output()
	var result struct {
		Found []struct {
			Severity    string `json:"mood"`
			Where, What string
		}
	}
	err := json.Unmarshal(out, &result)
	if err != nil {
		return []string{fmt.Sprintf("it printed no result: %v, %v", exit, err)}
	}
	for _, f := range result.Found {
		aboutRunDirectory := strings.Contains(f.What, "data will not last") // it is temporary on purpose
		if f.Severity != "note" && !aboutRunDirectory {
			all = append(all, f.Where+": "+f.What)
		}
	}
	return all
}

// clientMeasures returns what the run's own clients saw: the input's producer and the built-in workload.
func (c *chaos) clientMeasures(r report) []audit.Measure {
	if !slices.Contains(c.completed, "C1") || len(r.Samples) == 0 {
		return nil
	}
	var longest time.Duration
	for _, s := range r.Samples {
		longest = max(longest, s.Stall)
	}
	const acksAll, workload = "acks=all", "workload"
	all := []audit.Measure{audit.LostRecords.Of(acksAll, lostByCluster(r.Checks)), audit.LongestWait.OfTime(acksAll, longest)}
	if c.load == nil {
		return all
	}
	duplicates := 0
	for _, v := range c.history.violations(c.verdict.Faults) {
		if v.Rule == "duplicate" {
			duplicates++
		}
	}
	first, last := r.Samples[0], r.Samples[len(r.Samples)-1]
	return append(all, audit.RepeatedRecords.Of(acksAll, duplicates), audit.LostRecords.Of(acksOneClient, c.verdict.LostOne),
		audit.FailedSends.Of(workload, last.Failed), audit.Rebalances.Of(workload, last.Rebalances-first.Rebalances))
}
