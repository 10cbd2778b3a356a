package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// This file has the checks that a strict plan makes of single faults; kinds.go assigns them. A step is one fault on
// one node, and c.load is the built-in workload. The prefix "C19: " selects the report's row for a failure
// (checks.go).

// An expectation is what one kind of fault must or must not cause, beyond what the clients always
// check. It runs before the fault begins. atPeak runs just before the fault ends, and afterwards
// when it has ended; either may be nil.
type expectation func(c *chaos, ctx context.Context, s step) (atPeak, afterwards func())

// awaitHealthy returns when the effects of earlier faults are over.
func (c *chaos) awaitHealthy() {
	if c.cluster.kafka {
		harness.AwaitInSync(&c.t, c.cluster.addresses())
		return
	}
	for _, n := range c.cluster.running() {
		c.cluster.awaitReady(n)
	}
}

// keepsAcksOne fails the run if a record that was acknowledged during the stop is lost. The next
// fault waits until all replicas have them.
func (c *chaos) keepsAcksOne(context.Context, step) (atPeak, afterwards func()) {
	c.awaitHealthy()
	return c.load.RequireAcksOne(), c.awaitHealthy
}

// keepsLeader fails the run if the fault causes an election.
func (c *chaos) keepsLeader(_ context.Context, s step) (atPeak, afterwards func()) {
	c.awaitHealthy()
	term := func() (highest float64) {
		for _, n := range c.cluster.running() {
			highest = max(highest, c.cluster.metrics(n)[raftTerm])
		}
		return highest
	}
	before := term()
	return nil, func() {
		if now := term(); now != before || now == 0 {
			c.t.Errorf("C19: with %s, the Raft term went from %.0f to %.0f", s, before, now)
		}
	}
}

// diskStallDetected is how long a node may take to report a hung disk.
const diskStallDetected = 12 * time.Second

// namesDisk fails the run unless /readyz reports the hung disk by its path.
func (c *chaos) namesDisk(_ context.Context, s step) (atPeak, afterwards func()) {
	if s.lasts < diskStallDetected {
		return nil, nil
	}
	c.awaitHealthy()
	return func() {
		n := c.cluster.Node(s.node)
		resp, err := adminClient.Get("http://" + n.Admin + "/readyz")
		if err != nil {
			c.t.Errorf("C19: with %s: %v", s, err)
			return
		}
		defer resp.Body.Close()
		if body, _ := io.ReadAll(resp.Body); resp.StatusCode == http.StatusOK || !strings.Contains(string(body), n.LogDirs()[max(s.Dir-1, 0)]) {
			c.t.Errorf("C19: with %s, its /readyz does not name the disk: %s %s", s, resp.Status, body)
		}
	}, nil
}

// staleWindow bounds how long a leader behind a REJECT rule holds its lease. Releases up to 0.10.0 replace it
// earlier, so that it may return stale offsets.
const staleWindow = 3 * time.Second

// losesLease fails the run if the isolated node still answers as a partition leader after staleWindow.
func (c *chaos) losesLease(ctx context.Context, s step) (atPeak, afterwards func()) {
	c.awaitHealthy()
	if s.lasts <= staleWindow {
		return nil, nil
	}
	return func() {
		if err := c.answersAsLeader(ctx, s.node); err != nil {
			c.t.Errorf("C19: with %s: %v", s, err)
		}
	}, nil
}

// answersAsLeader returns an error if the node reports an end offset. A timeout is as good as a refusal.
func (c *chaos) answersAsLeader(ctx context.Context, node int) error {
	topic := c.load.Whole()[0]
	m, err := c.cluster.metadataAt(c.cluster.next(node), topic)
	if err != nil {
		return fmt.Errorf("metadata from the majority: %w", err)
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic}}
	for _, p := range m.Topics[0].Partitions {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{
			Partition:          p.Partition,
			CurrentLeaderEpoch: -1,
			Timestamp:          -1,
		})
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	resp, err := req.RequestWith(ctx, c.cluster.client.SeedBrokers()[node-1])
	if err != nil {
		return nil
	}
	for _, p := range resp.Topics[0].Partitions {
		if p.ErrorCode == 0 {
			return fmt.Errorf("it still reports end offset %d as the leader of %s-%d", p.Offset, topic, p.Partition)
		}
	}
	return nil
}
