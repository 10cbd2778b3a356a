package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// This file has partial failures, from which the cluster must recover while they last: a link that drops large
// packets, the loss of a rack, and one slow disk. The injector's methods begin or end a fault (kinds.go), and a step
// names its node. Those of chaos are expectations (expect.go), whose result atPeak runs just before the fault ends.
// They probe the cluster with writes to canaryTopic, which the workload does not use.

// defaultRacks holds broker.rack in the order of the nodes. The first three are the initial voters.
const defaultRacks = "aabccbabc"

// dropLargePackets also commits offsets, so that a metadata entry exceeds the limit.
func (x *injector) dropLargePackets(s step) {
	x.impose(s)
	go func() { _ = x.commitLargeEntry() }() // times out if the node is the Raft leader; the failover is being timed
}

// commitLargeEntry commits offsets with enough metadata to exceed plan.LargestPacket in one entry of the Raft
// log.
func (c *cluster) commitLargeEntry() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	var offsets kadm.Offsets
	for p := range int32(len(c.Nodes)) {
		offsets.Add(kadm.Offset{Topic: canaryTopic, Partition: p, At: time.Now().UnixMilli(), LeaderEpoch: -1, Metadata: strings.Repeat(fmt.Sprint(p), 4000)})
	}
	return kadm.NewClient(c.client).CommitAllOffsets(ctx, canaryTopic, offsets)
}

func (x *injector) rackOf(s step) []*harness.Node {
	return slices.DeleteFunc(x.members(), func(n *harness.Node) bool { return n.Property("broker.rack") != x.Node(s.node).Property("broker.rack") })
}

// killRack first waits until `cluster doctor` considers that safe.
func (x *injector) killRack(s step) {
	testtool.Eventually(x.t, harness.StartLimit, func() error {
		found, err := adminText(x.Node(s.node), "/v1/checkup")
		if strings.Contains(found, "holds a majority") {
			return errors.New(found)
		}
		return err
	})
	x.awaitQuorum()
	for _, n := range x.rackOf(s) {
		n.Kill()
	}
}

func (x *injector) startRack(s step) {
	for _, n := range x.rackOf(s) {
		n.Start()
	}
}

// bypassesSlowDisk requires that the disk is named, that writes stop waiting for it, and that its
// node returns to the ISRs afterwards.
func (c *chaos) bypassesSlowDisk(ctx context.Context, s step) (atPeak, afterwards func()) {
	return c.recovers(ctx, s, func() error {
		n := c.cluster.Node(s.node)
		if health, err := adminText(n, "/healthz?verbose"); !strings.Contains(health, n.LogDirs()[max(s.Dir-1, 0)]+" is slow") {
			return errors.Join(fmt.Errorf("its /healthz does not name the disk: %s", health), err)
		}
		m, err := c.cluster.metadataAt(c.cluster.next(s.node), canaryTopic)
		if err != nil {
			return err
		}
		for _, p := range m.Topics[0].Partitions {
			if slices.Contains(p.ISR, int32(s.node)) {
				return fmt.Errorf("it is in the ISR of %s-%d", canaryTopic, p.Partition)
			}
		}
		return errors.Join(
			replaced(int32(s.node), m),
			c.cluster.writeCanaries(ctx, c.cluster.next(s.node), cmp.Or(time.Duration(c.Limits.Write), probeTimeout)),
		)
	}), c.awaitHealthy
}

// resumesWrites requires that large metadata entries commit and that all partitions accept writes.
func (c *chaos) resumesWrites(ctx context.Context, s step) (atPeak, afterwards func()) {
	return c.recovers(ctx, s, func() error {
		return errors.Join(c.cluster.commitLargeEntry(), c.cluster.writeCanaries(ctx, c.cluster.next(s.node), probeTimeout))
	}), nil
}

// recovers returns a function that holds the fault until check passes, or fails the run.
func (c *chaos) recovers(ctx context.Context, s step, check func() error) (atPeak func()) {
	c.awaitHealthy()
	begun := time.Now()
	return func() {
		for clock.Sleep(ctx, 200*time.Millisecond) {
			switch err, took := check(), time.Since(begun).Round(time.Second); {
			case err == nil:
				c.screen.Say("service is normal %v into the fault", took)
				return
			case took > cmp.Or(time.Duration(c.Limits.Recovery), harness.StartLimit):
				c.t.Errorf("C19: with %s, no recovery after %v: %v", s, took, err)
				return
			}
		}
	}
}

// writeCanaries writes to each partition of canaryTopic with acks=all, at the leaders that via names.
func (c *cluster) writeCanaries(ctx context.Context, via *harness.Node, limit time.Duration) error {
	m, err := c.metadataAt(via, canaryTopic)
	if err == nil {
		err = kerr.ErrorForCode(m.Topics[0].ErrorCode)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	for _, p := range m.Topics[0].Partitions {
		if p.Leader < 1 {
			return fmt.Errorf("%s-%d has no leader", canaryTopic, p.Partition)
		}
		req := kmsg.NewPtrProduceRequest()
		req.Acks, req.Topics = -1, []kmsg.ProduceRequestTopic{{Topic: canaryTopic, TopicID: m.Topics[0].TopicID,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: p.Partition, Records: canaryBatch()}}}}
		begun := time.Now()
		resp, err := req.RequestWith(ctx, c.client.SeedBrokers()[p.Leader-1])
		if err == nil {
			err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		}
		if took := time.Since(begun); err != nil || took >= limit {
			return errors.Join(fmt.Errorf("a write to %s-%d (leader %d, ISR %v) took %v", canaryTopic, p.Partition, p.Leader, p.ISR, took), err)
		}
	}
	return nil
}

func adminText(n *harness.Node, path string) (string, error) {
	resp, err := adminClient.Get("http://" + n.Admin + path)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}
