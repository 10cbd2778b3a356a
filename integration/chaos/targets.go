package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// This file turns the target of a plan's event, such as the controller or a partition's leader, into the nodes or
// application instances that have that role now. The result is a step for each (kinds.go). In a strict plan, a long
// fault of one node is held: it also lasts until the clients have made progress.

// resolve returns a step for each node or instance that the event targets now.
func (c *chaos) resolve(ctx context.Context, e plan.Event) (steps []step, err error) {
	target, err := c.Target(e)
	if err != nil {
		return nil, err
	}
	k, s := kinds[e.Kind], step{Event: e, lasts: time.Duration(e.Lasts)}
	if target.Role == plan.Instance {
		s.app = target.Name
		if k.Input {
			return []step{s}, nil
		}
		for _, s.instance = range c.apps.Instances(target) {
			steps = append(steps, s)
		}
		return steps, nil
	}
	members := c.cluster.members()
	switch {
	case e.Kind == "join":
		s.node = c.Config.Nodes + int(c.joined.Add(1))
		return []step{s}, nil
	case e.Kind == "remove" && e.Target == "": // as in the simulator
		s.node = c.Config.Nodes
	case target.Role == plan.All, k.Scope == plan.AllNodes && e.Target == "" && e.Node == 0:
		s.node = members[0].ID
	default:
		if s.node, err = c.awaitRole(ctx, target); err != nil {
			return nil, err
		}
	}
	if e.After != nil {
		c.previous = s.node
	}
	s.All = e.All || target.Role == plan.All
	s.held = c.Strict && k.Scope == plan.OneNode && s.lasts >= longFault
	for _, n := range members {
		each := s
		each.node = n.ID
		if n.ID == s.node {
			each.lasts += time.Duration(e.Extra)
		}
		if k.Links == plan.WithPeer {
			each.Peer = cmp.Or(e.Peer, c.cluster.next(n.ID).ID)
		}
		if (s.All || n.ID == s.node) && each.Peer != n.ID {
			steps = append(steps, each)
		}
	}
	if steps == nil {
		return nil, fmt.Errorf("node %d is not a member of the cluster, or is its own peer", s.node)
	}
	return steps, nil
}

// awaitRole returns the node that has a role, and waits while the role is vacant.
func (c *chaos) awaitRole(ctx context.Context, target plan.Target) (int, error) {
	for begun := time.Now(); ; {
		if node := c.nodeWith(ctx, target); node > 0 {
			return node, nil
		}
		if time.Since(begun) > harness.StartLimit || !clock.Sleep(ctx, 50*time.Millisecond) {
			return 0, fmt.Errorf("no node was the %s", target.Role)
		}
	}
}

// nodeWith returns the node that has a role according to the controller, or a number below 1.
func (c *chaos) nodeWith(ctx context.Context, target plan.Target) int {
	controller := c.watcher.raftLeader()
	switch {
	case target.Role == plan.Node:
		return target.Number
	case target.Role == plan.Previous && c.previous > 0:
		return c.previous
	case target.Role == plan.Controller || target.Role == plan.Previous || controller == 0:
		return controller
	}
	via := c.cluster.Node(c.watcher.responsive(controller))
	if target.Role == plan.Coordinator {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		req := &kmsg.FindCoordinatorRequest{CoordinatorKey: target.Name, CoordinatorKeys: []string{target.Name}}
		switch resp, err := req.RequestWith(ctx, c.cluster.client.SeedBrokers()[via.ID-1]); {
		case err != nil:
			return 0
		case len(resp.Coordinators) > 0:
			return int(resp.Coordinators[0].NodeID)
		default:
			return int(resp.NodeID)
		}
	}
	m, err := c.cluster.metadataAt(via, cmp.Or(target.Name, c.firstTopic()))
	if err != nil || len(m.Topics) == 0 {
		return 0
	}
	for _, p := range m.Topics[0].Partitions {
		// The role is leader or follower. The ISR comes first, so that an in-sync follower is preferred.
		for _, node := range slices.Concat(p.ISR, p.Replicas) {
			if int(p.Partition) == target.Number && (node == p.Leader) == (target.Role == plan.Leader) {
				return int(node)
			}
		}
	}
	return 0
}

// firstTopic returns the topic of a leader or follower target that names no partition.
func (c *chaos) firstTopic() string {
	switch {
	case len(c.Topics) > 0:
		return c.Topics[0].Names()[0]
	case c.load != nil:
		return c.load.Whole()[0]
	}
	return canaryTopic
}
