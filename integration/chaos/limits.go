package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// This file enforces the Limits of a plan: how often the groups of the built-in workload (c.load) may rebalance, and
// how long a failover from the node of a fault's step may take. The prefix "C19: " selects the report's row
// (checks.go).

// countRebalances waits until the groups have formed. The returned function checks the number of
// rebalances since then.
func (c *chaos) countRebalances(ctx context.Context) (verifyCount func()) {
	c.load.AwaitProgress(ctx) // stalled clients are reported at the end
	before := c.load.Numbers().Rebalances
	return func() {
		n := c.load.Numbers().Rebalances - before
		c.screen.Say("no group had more than %d rebalances", n)
		if n > c.Limits.Rebalances && !c.cluster.kafka {
			c.t.Errorf("C19: a group had %d rebalances, and %d are allowed", n, c.Limits.Rebalances)
		}
	}
}

// timeFailOver waits for failover and checks its duration. Apache Kafka is exempt from the limit,
// since its broker session timeout alone is 9 s.
func (c *chaos) timeFailOver(ctx context.Context, s step, begun time.Time) {
	for {
		m, err := c.cluster.metadataAt(c.cluster.next(s.node), c.load.Whole()...)
		if err == nil {
			err = replaced(int32(s.node), m)
		}
		took := time.Since(begun).Round(10 * time.Millisecond)
		switch {
		case err == nil:
			c.screen.Say("failover took %v", took)
			return
		case took > time.Duration(c.Limits.Failover) && !c.cluster.kafka || took > harness.StartLimit:
			c.t.Errorf("C19: with %s, after %v: %v", s, took, err)
			return
		case !clock.Sleep(ctx, 20*time.Millisecond):
			return
		}
	}
}

// replaced checks that other nodes lead the quorum and all partitions, except those whose ISR is
// only node.
func replaced(node int32, m *kmsg.MetadataResponse) error {
	if m.ControllerID < 0 || m.ControllerID == node {
		return errors.New("no other node leads the quorum")
	}
	for _, t := range m.Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
			return fmt.Errorf("%s: %w", *t.Topic, err)
		}
		for _, p := range t.Partitions {
			if (p.Leader < 0 || p.Leader == node) && !slices.Equal(p.ISR, []int32{node}) {
				return fmt.Errorf("no other node leads %s-%d", *t.Topic, p.Partition)
			}
		}
	}
	return nil
}
