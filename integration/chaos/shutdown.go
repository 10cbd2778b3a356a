package main

import (
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// Planned stops. They must not lose any acknowledged record, not even with acks=1.

// stagger is the pause between the nodes of a planned stop or start. Producers keep writing to the
// nodes that run.
const stagger = time.Second

// from lists all nodes, beginning with the given one.
func (c *cluster) from(node int) (order []*harness.Node) {
	for range c.members() {
		n := c.next(node - 1)
		order, node = append(order, n), n.ID+1
	}
	return order
}

func (x *injector) stopInSequence(s step) {
	for _, n := range x.from(s.node) {
		time.Sleep(stagger)
		x.stopNode(n)
	}
}

func (x *injector) stopTogether(step) {
	time.Sleep(stagger)
	var stopping sync.WaitGroup
	for _, n := range x.members() {
		stopping.Go(func() { x.stopNode(n) })
	}
	stopping.Wait()
}

// startInSequence uses the hardest order: the node that stopped last has the longest logs, and returns last.
func (x *injector) startInSequence(s step) {
	for _, n := range x.from(s.node) {
		n.Start()
		time.Sleep(stagger)
	}
}

// stopBesideHungDisk stops a node while a follower is in the ISR but cannot write.
func (x *injector) stopBesideHungDisk(s step) {
	follower := x.next(s.node)
	follower.Strike("disk=hung-writes")
	time.Sleep(stagger)
	var stopping sync.WaitGroup
	stopping.Go(x.Node(s.node).Stop)
	time.Sleep(3 * stagger)
	follower.Strike("")
	stopping.Wait()
}
